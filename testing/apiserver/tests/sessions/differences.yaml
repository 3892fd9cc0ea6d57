# Where kubectl prints otherwise of this server than of kube-apiserver v1.34, and why. `*` stands for any text. A row says which
# lines of the transcript (`real`) have which in their place (`here`); a row that explains nothing fails the test.
- session: access
  command: "kubectl auth whoami"
  real: "UID   admin"
  reason: "The administrator of the recorded server has a uid of their own."
- session: replacing
  command: "sed 's/uid: .*/uid: 00000000-0000-0000-0000-000000000001/; /resourceVersion/d' old.yaml | kubectl replace -f -"
  real: "2> Error from server (Conflict): error when replacing \"STDIN\": Operation cannot be fulfilled on configmaps \"a\": StorageError: invalid object, Code: 4, Key: /registry/configmaps/replacing/a, ResourceVe*"
  here: "2> Error from server (Conflict): error when replacing \"STDIN\": Operation cannot be fulfilled on configmaps \"a\": Precondition failed: UID in precondition: <uid>, UID in object meta: <uid>"
  reason: "The real server names the key in its store, which this one does not have."
- session: discovering
  command: "kubectl api-resources --namespaced=true --api-group= -o name"
  real: "bindings"
  reason: "Kinds that this server does not have, as its README says."
- session: discovering
  command: "kubectl api-resources --namespaced=false --api-group= -o wide"
  real: "componentstatuses   cs   v1   false   ComponentStatus   get,list"
  reason: "Kinds that this server does not have, as its README says."
- session: discovering
  command: "kubectl api-resources --categories=api-extensions -o name"
  real: "apiservices.apiregistration.k8s.io"
  reason: "Kinds that this server does not have, as its README says."
- session: discovering
  command: "kubectl api-resources"
  real: "bindings   v1   true   Binding\ncomponentstatuses   cs   v1   false   ComponentStatus"
  reason: "Kinds that this server does not have, as its README says."
- session: discovering
  command: "kubectl api-resources"
  real: "apiservices   apiregistration.k8s.io/v1   false   APIService"
  reason: "Kinds that this server does not have, as its README says."
- session: discovering
  command: "kubectl api-resources"
  real: "ipaddresses   ip   networking.k8s.io/v1   false   IPAddress"
  reason: "Kinds that this server does not have, as its README says."
- session: discovering
  command: "kubectl api-resources"
  real: "servicecidrs   networking.k8s.io/v1   false   ServiceCIDR"
  reason: "Kinds that this server does not have, as its README says."
- session: discovering
  command: "kubectl api-resources"
  real: "deviceclasses   resource.k8s.io/v1   false   DeviceClass\nresourceclaims   resource.k8s.io/v1   true   ResourceClaim\nresourceclaimtemplates   resource.k8s.io/v1   true   ResourceClaimTemplate*"
  reason: "Kinds that this server does not have, as its README says."
- session: explaining
  command: "kubectl explain pod.spec.containers.ports"
  real: "  enum: SCTP, TCP, UDP"
  reason: "The schemas come from the types of k8s-openapi, which know no enumerations."
- session: explaining
  command: "kubectl explain pod.spec.containers.ports"
  real: "\n    Possible enum values:\n     - `\"SCTP\"` is the SCTP protocol.\n     - `\"TCP\"` is the TCP protocol.\n     - `\"UDP\"` is the UDP protocol."
  reason: "The schemas come from the types of k8s-openapi, which know no enumerations."
