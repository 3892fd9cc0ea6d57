# Texts in JSON that are no characters.
- script: half-characters
  steps:
  - {is: half a pair, do: POST /api/v1/namespaces/$ns/configmaps, text: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"},"data":{"high":"\ud800x","low":"\uDC00x","two":"\ud800\ud83d\ude00","none":"\\ud800x"}}'}
  - {is: half a pair patched, do: PATCH /api/v1/namespaces/$ns/configmaps/a, type: merge, text: '{"data":{"high":"\uD83Dy"}}'}
