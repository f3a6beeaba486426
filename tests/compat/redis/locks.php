<?php

// Symfony's and Laravel's locks, as Debian packages them. See programs.py.

declare(strict_types=1);

require 'Symfony/Component/Lock/autoload.php';
require 'Illuminate/Cache/autoload.php';
require 'Illuminate/Redis/autoload.php';

use Illuminate\Cache\PhpRedisLock;
use Illuminate\Redis\Connections\PhpRedisConnection;
use Symfony\Component\Lock\Exception\ExceptionInterface;
use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Lock\SharedLockInterface;
use Symfony\Component\Lock\Store\RedisStore;

const TTL_S = 600;

function connect(): Redis
{
    [$host, $port] = explode(':', $_SERVER['argv'][1]);
    $redis = new Redis();
    $redis->connect($host, (int) $port);
    return $redis;
}

function symfony(string $name): SharedLockInterface
{
    return (new LockFactory(new RedisStore(connect(), TTL_S)))->createLock($name, TTL_S, false);
}

function laravel(): PhpRedisLock
{
    return new PhpRedisLock(new PhpRedisConnection(connect()), 'laravel', TTL_S);
}

function check(bool $holds, string $claim): void
{
    if (!$holds) {
        throw new AssertionError("not true: $claim");
    }
}

function rivalsAreRefused(): void
{
    check(!symfony('writer')->acquireRead(), 'a writer excludes readers');
    check(!symfony('readers')->acquire(), 'readers exclude a writer');
    check(!laravel()->get(), 'a lock has one owner');
}

[$writer, $readers, $lock] = [symfony('writer'), [symfony('readers'), symfony('readers')], laravel()];
check($writer->acquire() && $readers[0]->acquireRead() && $readers[1]->acquireRead(), 'all are free');
check($lock->get(), 'the lock is free');
echo "ready\n";
while (!file_exists('killed')) {
    try {
        rivalsAreRefused();
    } catch (RedisException | ExceptionInterface) {
        // The rival's member was killed.
    }
    usleep(100_000);
}

rivalsAreRefused();
$writer->refresh();
check($writer->isAcquired(), 'the owner has kept its lock');
foreach ([$writer, ...$readers] as $owner) {
    $owner->release();
}
check($lock->release(), 'the owner releases its lock');
check(symfony('writer')->acquire() && symfony('readers')->acquire() && laravel()->get(), 'all are free');
