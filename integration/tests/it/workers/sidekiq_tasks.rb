# Sidekiq's task. As a program, it adds a task to the queue for each line of its input.

require "sidekiq"

Redis.silence_deprecations = true

class Work
  include Sidekiq::Worker

  LEDGER = ENV.fetch("LEDGER")

  # A retry would hide an interrupted task.
  sidekiq_options retry: false

  def perform(number)
    record("started", number)
    lock = "#{LEDGER}/#{number}.lock"
    system("flock", "--shared", lock, "true", exception: true) if File.exist?(lock)
    record("finished", number)
  end

  private

  def record(event, number)
    File.write("#{LEDGER}/tasks", "#{event} #{number} #{ENV.fetch("PM_INSTANCE")}\n", mode: "a")
  end
end

$stdin.each_line { |line| Work.perform_async(line.strip) } if $PROGRAM_NAME == __FILE__
