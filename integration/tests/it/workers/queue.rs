//! The queues. Each worker runs one task at a time, and is set up to finish it when it gets the stop signal.

use testing::{Need, need};

/// A queue's library, and an application that uses it.
pub(super) struct Queue {
    pub(super) name: &'static str,
    pub(super) needs: &'static [Need],
    /// The name and the content of each of the application's files.
    pub(super) files: &'static [(&'static str, &'static str)],
    pub(super) worker_command: &'static str,
    /// The command that adds a task for each line of its input.
    pub(super) feed_command: &'static str,
}

pub(super) const CELERY: Queue = Queue {
    name: "Celery",
    needs: &[need::CELERY],
    files: &[("celery_tasks.py", include_str!("celery_tasks.py"))],
    worker_command: "/opt/paasmaker-tests/celery/bin/celery --app celery_tasks worker --pool prefork --concurrency 1",
    feed_command: "/opt/paasmaker-tests/celery/bin/python celery_tasks.py",
};

pub(super) const SIDEKIQ: Queue = Queue {
    name: "Sidekiq",
    needs: &[need::SIDEKIQ],
    files: &[("sidekiq_tasks.rb", include_str!("sidekiq_tasks.rb"))],
    worker_command: "sidekiq --require ./sidekiq_tasks.rb --concurrency 1 --timeout 890",
    feed_command: "/usr/bin/ruby sidekiq_tasks.rb",
};

pub(super) const LARAVEL: Queue = Queue {
    name: "Laravel",
    needs: &[need::LARAVEL, need::PHP_REDIS],
    files: &[("artisan", include_str!("artisan.php"))],
    worker_command: "php artisan queue:work --sleep=0.1 --timeout=890",
    feed_command: "php artisan feed",
};

pub(super) const BULLMQ: Queue = Queue {
    name: "BullMQ",
    needs: &[need::NODE, need::NPM, need::BULLMQ],
    files: &[("bullmq_tasks.js", include_str!("bullmq_tasks.js")), ("package.json", include_str!("package.json"))],
    worker_command: "npm start",
    feed_command: "node bullmq_tasks.js feed",
};
