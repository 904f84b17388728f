# An empty Sidekiq job for job-queues.ts. Run with a count, this file enqueues that many jobs.
require 'sidekiq'

Sidekiq.logger.level = Logger::ERROR
$stdout.sync = true

class EmptyJob
  include Sidekiq::Worker

  def perform(_number)
    $stdout.write("done\n")
  end
end

Integer(ARGV[0]).times { |number| EmptyJob.perform_async(number) } if $PROGRAM_NAME == __FILE__
