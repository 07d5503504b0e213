# Rack::Attack's middleware, with a Redis client as its store.
require "redis"
require "rack/attack"

Rack::Attack.cache.store = Redis.new(host: "127.0.0.1", port: Integer(ENV["PORT"]), timeout: 60)
Rack::Attack.throttle("api", limit: ->(request) { request.env["limit"] }, period: ->(request) { request.env["seconds"] }, &:path)
site = Rack::MockRequest.new(Rack::Attack.new(->(_) { [200, {}, []] }))

$stdout.sync = true
$stdin.each_line do |line|
  key, limit, seconds = line.split
  puts site.get("/#{key}", "limit" => Integer(limit), "seconds" => Integer(seconds)).ok? ? "yes" : "no"
end
