# A site with only leaves. The secret anneal-hub has the entries `password` and `ca.crt`.
replicas: 0
leaves:
  replicas: 2
  upstream: ["hub.example.org:6380"]
  user: edge
  passwordSecret: anneal-hub
  tls: true
  caSecret: anneal-hub
  resources:
    limits: {memory: 512Mi}
  options:
    leaf-stale-ms: "5000 page: 3600000"
