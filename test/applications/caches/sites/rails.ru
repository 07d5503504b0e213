# Rails's cache store. It only logs its failures, so this error handler raises them.
require "active_support"
require "active_support/cache"
require "active_support/core_ext"
require "mysql2"
require "rack"

CACHE = ActiveSupport::Cache.lookup_store(
  :redis_cache_store, url: ENV["STORE_URL"], ssl_params: {ca_file: ENV["STORE_CA"]}, namespace: "rails", reconnect_attempts: 1,
  pool_size: 16, error_handler: ->(exception:, **) { raise exception }
)

def query(sql)
  (Thread.current[:database] ||= Mysql2::Client.new(socket: "database/socket", database: ENV["DATABASE"])).query(sql)
end

def load_row(id) = query("SELECT copy FROM copies WHERE id = #{id.to_i}").first["copy"]

def change(way, id, version)
  query("UPDATE items SET version = #{version.to_i} WHERE id = #{id.to_i}")
  case way
  when "delete" then CACHE.delete("items/#{id}/page")
  when "overwrite" then CACHE.write("items/#{id}/page", load_row(id), expires_in: 3600)
  when "pattern" then CACHE.delete_matched("items/#{id}/*")
  when "flush" then CACHE.clear
  end
  "ok"
end

def others
  CACHE.write_multi({"a" => 1, "b" => 5})
  CACHE.read_multi("a", "b").values == [1, 5] && CACHE.exist?("a") && CACHE.increment("n", 1, expires_in: 60) == 1 &&
    CACHE.decrement("n") == 0
end

run(lambda do |env|
  request = Rack::Request.new(env)
  rows = request.params.fetch("rows", "").split(",").map { |row| row.split(".") }
  words = case request.path
          when "/read" then rows.map { |_, id| CACHE.fetch("items/#{id}/page", expires_in: 3600) { load_row(id) } }
          when "/change" then rows.map { |way, id| change(way, id, request.params["version"]) }
          when "/others" then [others ? "ok" : "wrong"]
          when "/lock" then [CACHE.write("lock:report", 1, unless_exist: true, expires_in: 600) ? "held" : "busy"]
          end
  [200, {}, [words.join(" ")]]
end)
