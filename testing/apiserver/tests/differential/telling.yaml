# Events that are about another namespace, and what of an event stays as it is.

- script: telling
  steps:
  - {is: about another namespace, do: 'POST /apis/events.k8s.io/v1/namespaces/$ns/events', body: {metadata: {name: a}, eventTime: "2020-01-01T00:00:00.000000Z", reportingController: example.com/c, reportingInstance: i, action: a, reason: r, type: Normal, note: n, regarding: {namespace: other, kind: Pod, name: p}}, only: [/kind]}
  - {is: about no namespace, do: 'POST /apis/events.k8s.io/v1/namespaces/$ns/events', body: {metadata: {name: b}, eventTime: "2020-01-01T00:00:00.000000Z", reportingController: example.com/c, reportingInstance: i, action: a, reason: r, type: Normal, regarding: {kind: Node, name: p}}}
  - {is: about no namespace in that of the system, do: 'POST /apis/events.k8s.io/v1/namespaces/kube-system/events?dryRun=All', body: {metadata: {name: b}, eventTime: "2020-01-01T00:00:00.000000Z", reportingController: example.com/c, reportingInstance: i, action: a, reason: r, type: Normal, regarding: {kind: Node, name: p}}, only: [/kind]}
  - {is: other texts, do: 'PATCH /apis/events.k8s.io/v1/namespaces/$ns/events/a', type: merge, body: {note: other, reason: other, type: Warning}}
  - {is: other things, do: 'PATCH /apis/events.k8s.io/v1/namespaces/$ns/events/a', type: merge, body: {action: other, reportingInstance: other, reportingController: example.com/other, deprecatedCount: 2}}
  - {is: about something else, do: 'PATCH /apis/events.k8s.io/v1/namespaces/$ns/events/a', type: merge, body: {regarding: {name: q}}}
  - {is: a series, do: 'PATCH /apis/events.k8s.io/v1/namespaces/$ns/events/a', type: merge, body: {series: {count: 1}}}
  - {is: other texts by the older face, do: 'PATCH /api/v1/namespaces/$ns/events/a', type: merge, body: {message: other, reason: other}, only: [/message, /reason]}
