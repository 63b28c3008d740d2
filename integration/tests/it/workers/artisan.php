<?php
// A Laravel application with only a queue. Its command `feed` adds a task for each line of its input.

require 'Illuminate/autoload.php';

use Illuminate\Config\Repository;
use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Contracts\Queue\ShouldQueue;
use Illuminate\Foundation\Application;
use Illuminate\Foundation\Bootstrap\BootProviders;
use Illuminate\Foundation\Console\Kernel;
use Illuminate\Foundation\Exceptions\Handler;
use Illuminate\Queue\Console\WorkCommand;
use Symfony\Component\Console\Input\ArgvInput;
use Symfony\Component\Console\Output\ConsoleOutput;
use Symfony\Component\Process\Process;

class Work implements ShouldQueue
{
    public function __construct(private string $number)
    {
    }

    public function handle(): void
    {
        $this->record('started');
        $lock = getenv('LEDGER') . "/$this->number.lock";
        if (file_exists($lock)) {
            (new Process(['flock', '--shared', $lock, 'true'], timeout: null))->mustRun();
        }
        $this->record('finished');
    }

    private function record(string $event): void
    {
        $instance = getenv('PM_INSTANCE');
        file_put_contents(getenv('LEDGER') . '/tasks', "$event $this->number $instance\n", FILE_APPEND);
    }
}

class QueueKernel extends Kernel
{
    // The settings and providers are below, instead of in a folder `config`.
    protected $bootstrappers = [BootProviders::class];

    protected function commands(): void
    {
        $this->command('feed', function () {
            while ($line = fgets(STDIN)) {
                app('queue')->push(new Work(trim($line)));
            }
        });
        $this->registerCommand(new WorkCommand($this->app['queue.worker'], $this->app['cache.store']));
    }
}

$app = new Application(__DIR__);
$app->instance('env', 'production');
$app->instance('config', new Repository([
    'cache' => ['default' => 'array', 'stores' => ['array' => ['driver' => 'array']]],
    'database' => ['redis' => ['client' => 'phpredis', 'default' => ['url' => getenv('REDIS_URL')]]],
    'logging' => ['default' => 'errorlog', 'channels' => ['errorlog' => ['driver' => 'errorlog']]],
    'queue' => [
        'default' => 'redis',
        'connections' => ['redis' => ['driver' => 'redis', 'queue' => 'default', 'retry_after' => 900]],
        'failed' => ['driver' => 'null'],
    ],
]));
$app->singleton(ExceptionHandler::class, Handler::class);
$app->register(Illuminate\Bus\BusServiceProvider::class);
$app->register(Illuminate\Cache\CacheServiceProvider::class);
$app->register(Illuminate\Queue\QueueServiceProvider::class);
$app->register(Illuminate\Redis\RedisServiceProvider::class);

exit($app->make(QueueKernel::class)->handle(new ArgvInput(), new ConsoleOutput()));
