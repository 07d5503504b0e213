# Sidekiq with its defaults. It finds its node in REDIS_URL.
require "sidekiq"

class Letter
  include Sidekiq::Worker

  def perform(number)
    File.write("notes", "#{number} #{ENV["PORT"]}\n", mode: "a")
  end
end

Redis.silence_deprecations = true
Redis.sadd_returns_boolean = false # spares another warning
Sidekiq.logger.level = Logger::WARN

if $PROGRAM_NAME == __FILE__
  exec("sidekiq", "-r", __FILE__) if ARGV[0] == "work"
  $stdin.each_line do |line|
    Letter.perform_async(line.to_i)
  rescue Redis::BaseError => error
    warn error.message
    sleep 0.1
    retry
  end
end
