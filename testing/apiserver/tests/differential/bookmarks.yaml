# What a watch with bookmarks begins with where it does not go on from a state.

- script: bookmarks
  steps:
  - {is: from any state, do: 'GET /api/v1/namespaces/$ns/secrets?watch=true&allowWatchBookmarks=true&resourceVersion=0&timeoutSeconds=2', watch: any, only: [/kind]}
  - {events: any, count: 1}
  - {is: from the newest state, do: 'GET /api/v1/namespaces/$ns/secrets?watch=true&allowWatchBookmarks=true&timeoutSeconds=2', watch: newest, only: [/kind]}
  - {events: newest, count: 1}
