<?php
// Writes a key through Sentinel and reads it from a replica, with Predis and with phpredis.
// Arguments: the key, a user name, a password, and the Sentinels' ports. Prints one line per client.
require 'Predis/Autoloader.php';
Predis\Autoloader::register();
[, $key, $username, $password] = $argv;
$ports = array_map('intval', array_slice($argv, 4));

$sentinels = array_map(fn($port) => "tcp://127.0.0.1:$port", $ports);
$options = ['replication' => 'sentinel', 'service' => 'mymaster'];
$options['parameters'] = ['username' => $username, 'password' => $password];
(new Predis\Client($sentinels, $options))->set($key, 'by Predis');
// A client that has not written reads from a replica, and checks its role first.
$reader = new Predis\Client($sentinels, $options);
echo $reader->get($key), ' from a ';
$role = Predis\Command\RawCommand::create('ROLE');
echo $reader->getConnection()->getCurrent()->executeCommand($role)[0], "\n";

// phpredis leaves the choice of a Sentinel to the application.
foreach ($ports as $port) {
    try {
        $sentinel = new RedisSentinel('127.0.0.1', $port, 5, null, 0, 5, [$username, $password]);
        [$host, $masterPort] = $sentinel->getMasterAddrByName('mymaster');
    } catch (RedisException) {
        continue;
    }
    $master = new Redis();
    $master->connect($host, (int) $masterPort);
    $master->auth([$username, $password]);
    $master->set($key, 'by phpredis');
    echo $master->get($key), ' from a ', $master->role()[0], "\n";
    break;
}
