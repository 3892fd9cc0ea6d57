# The addresses of EndpointSlices.

- script: slices
  steps:
  - {is: a name as an address, do: 'POST /apis/discovery.k8s.io/v1/namespaces/$ns/endpointslices', body: {metadata: {name: a}, addressType: IPv4, endpoints: [{addresses: [host.example]}]}}
  - {is: a name as an address of six, do: 'POST /apis/discovery.k8s.io/v1/namespaces/$ns/endpointslices', body: {metadata: {name: a}, addressType: IPv6, endpoints: [{addresses: [host.example, 10.0.0.1]}]}}
  - {is: no name, do: 'POST /apis/discovery.k8s.io/v1/namespaces/$ns/endpointslices', body: {metadata: {name: a}, addressType: FQDN, endpoints: [{addresses: [host, Host.example]}]}}
  - {is: without conditions, do: 'POST /apis/discovery.k8s.io/v1/namespaces/$ns/endpointslices?fieldManager=m', body: {metadata: {name: a}, addressType: IPv4, endpoints: [{addresses: [10.0.0.1]}], ports: [{port: 80}]}}
