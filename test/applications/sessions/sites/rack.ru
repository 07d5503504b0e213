# Rack with redis-rack.
require "connection_pool"
require "rack"
require "rack/session/redis"

pool = ConnectionPool.new(size: 16) do
  Redis::Store.new(url: ENV["STORE_URL"], ssl_params: { ca_file: ENV["STORE_CA"] }, namespace: "rack:session")
end
use Rack::Session::Redis, pool: pool, threadsafe: false, expire_after: 7200

run(lambda do |env|
  request = Rack::Request.new(env)
  session = request.session
  user, cart = session["user"], session["cart"] || 0
  if request.path == "/cart"
    sleep request.params["ms"].to_f / 1000
    session["cart"] = cart + 1
  elsif request.path == "/login" || request.path == "/rotate" && user
    session.options[:renew] = true
    session["user"] = request.params["user"] || user
  elsif request.path == "/logout" && user
    session.destroy
  end
  [200, {}, ["#{user || "guest"} #{cart}"]]
end)
