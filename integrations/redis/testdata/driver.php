<?php

// Drives Laravel's RedisLock over phpredis. driver_test.go describes the protocol.
//
// Usage: driver.php CA_FILE

declare(strict_types=1);

use Illuminate\Cache\RedisStore;
use Illuminate\Redis\RedisManager;

require 'Illuminate/Cache/autoload.php';
require 'Illuminate/Redis/autoload.php';

function connect(string $url, string $caFile): RedisStore
{
    $parts = parse_url($url);
    $config = [
        'host' => $parts['host'],
        'port' => $parts['port'],
        'password' => $parts['pass'] ?? null,
        'database' => ltrim($parts['path'], '/'),
    ];
    if ($parts['scheme'] === 'rediss') {
        $config += ['scheme' => 'tls', 'context' => ['stream' => ['cafile' => $caFile]]];
    }
    // The store has no connection for cache data, so a lock that used one would fail.
    $store = new RedisStore(new RedisManager(null, 'phpredis', ['locks' => $config]), '', 'cache');

    return $store->setLockConnection('locks');
}

function handle(RedisStore $store, object $request): array
{
    if ($request->op === 'acquire') {
        $lock = $store->lock($request->name, $request->seconds);
        $response = ['ok' => $lock->get(), 'value' => $lock->owner()];
    } else {
        $response = ['ok' => $store->restoreLock($request->name, $request->value)->release()];
    }
    // For some error replies, phpredis returns false instead of throwing an exception.
    $client = $store->lockConnection()->client();
    $error = $client->getLastError();
    $client->clearLastError();

    return $error === null ? $response : ['error' => $error];
}

$stores = [];
while (($line = fgets(STDIN)) !== false) {
    $request = json_decode($line, flags: JSON_THROW_ON_ERROR);
    try {
        $response = handle($stores[$request->url] ??= connect($request->url, $argv[1]), $request);
    } catch (RedisException $error) {
        $response = ['error' => $error->getMessage()];
    }
    echo json_encode($response), "\n";
}
