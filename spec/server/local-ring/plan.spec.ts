import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { parseCommandLine } from '../../../lib/server/config/command-line.ts';
import { Config, ConfigError } from '../../../lib/server/config/config.ts';
import {
  type ClusterPlan,
  planCluster,
  validateNodeDirectories,
} from '../../../lib/server/local-ring/plan.ts';
import { createTempDirectory } from '../../support/server-process.ts';

function plan(...args: readonly string[]): ClusterPlan {
  const found = planCluster(args);
  expect(found).to.not.equal(undefined);
  return found as ClusterPlan;
}

/** Parses a command line the same way the node will. */
function configOf(args: readonly string[] | undefined): Config {
  const config = new Config();
  for (const [name, values] of parseCommandLine(args ?? []).directives)
    config.applyDirective(name, values);
  return config;
}

describe('local ring planning', () => {
  it('assigns each node a name, ports and a directory, and bootstraps from the first node', () => {
    const { nodes, seeds } = plan('3');
    expect(seeds).to.equal('127.0.0.1:17001,127.0.0.1:17002,127.0.0.1:17003');
    expect(nodes.map(({ args, ...fields }) => fields)).to.deep.equal([
      { name: 'n1', port: 7001, peerPort: 17001, metricsPort: 27001, dir: './data/n1' },
      { name: 'n2', port: 7002, peerPort: 17002, metricsPort: 27002, dir: './data/n2' },
      { name: 'n3', port: 7003, peerPort: 17003, metricsPort: 27003, dir: './data/n3' },
    ]);
    for (const [index, node] of nodes.entries()) {
      const config = configOf(node.args);
      expect(config.text('node-name')).to.equal(node.name);
      expect(config.number('port')).to.equal(node.port);
      expect(config.number('peer-port')).to.equal(node.peerPort);
      expect(config.text('dir')).to.equal(node.dir);
      expect(config.text('bind')).to.equal('127.0.0.1');
      expect(config.text('seeds')).to.equal(seeds);
      expect(config.flag('bootstrap')).to.equal(index === 0);
    }
  });

  it('gives each node its own console port, and moves only default ports that are in use', () => {
    const ports = (...args: string[]) =>
      planCluster(['2', ...args], [27002, 9122])?.nodes.map((node) =>
        configOf(node.args).number('metrics-port'),
      );
    expect(ports()).to.deep.equal([27003, 27004]);
    expect(ports('--port', '15001')).to.deep.equal([5001, 5002]);
    expect(ports('--metrics-port', '9121')).to.deep.equal([9121, 9122]);
    expect(ports('--metrics-port', '0')).to.deep.equal([0, 0]);
    expect(() => ports('--metrics-port', '65535')).to.throw(ConfigError, 'at most 65534');
  });

  it('takes the password and the console port from the environment or a value file', () => {
    const environment = { REDYNAMO_REQUIREPASS: 'inherited', REDYNAMO_METRICS_PORT: '9121' };
    expect(planCluster(['2'], [], environment)).to.nested.include({
      password: 'inherited',
      'nodes[1].metricsPort': 9122,
    });
    const file = join(createTempDirectory(), 'password');
    writeFileSync(file, 'stored\n');
    expect(planCluster(['2', '--requirepass-file', file], [], environment)).to.include({
      password: 'stored',
    });
  });

  it('passes additional directives to every node', () => {
    const { nodes } = plan('2', '--quorum', '2', '1', '1', '--appendfsync', 'always');
    for (const { args } of nodes) {
      expect(configOf(args).text('quorum')).to.equal('2 1 1');
      expect(configOf(args).text('appendfsync')).to.equal('always');
    }
  });

  it('accepts a quoted multi-word value and keeps a password with a space intact', () => {
    const { nodes, password } = plan('2', '--quorum', '2 1 1', '--requirepass', 'a b');
    expect(configOf(nodes[1]?.args).text('quorum')).to.equal('2 1 1');
    expect(configOf(nodes[1]?.args).text('requirepass')).to.equal('a b');
    expect(password).to.equal('a b');
  });

  it('numbers ports from --port and places node directories under --dir', () => {
    const { nodes, dir } = plan('2', '--port', '8001', '--dir', '/tmp/ring');
    expect(dir).to.equal('/tmp/ring');
    expect(nodes.map(({ port, peerPort, dir: own }) => [port, peerPort, own])).to.deep.equal([
      [8001, 18001, '/tmp/ring/n1'],
      [8002, 18002, '/tmp/ring/n2'],
    ]);
  });

  it('starts a single-node ring without seeds or bootstrap', () => {
    const config = configOf(plan('1').nodes[0]?.args);
    expect(config.isExplicitlySet('seeds')).to.equal(false);
    expect(config.isExplicitlySet('bootstrap')).to.equal(false);
  });

  it('plans one ring for each of the --regions, and links the later ones to the first', () => {
    for (const option of [['--regions', '2'], ['--regions=2']]) {
      const configs = plan('2', ...option).nodes.map(({ args }) => configOf(args));
      const valuesOf = (name: string) => configs.map((config) => config.text(name));
      expect(valuesOf('region')).to.deep.equal(['r1', 'r1', 'r2', 'r2']);
      expect(valuesOf('bootstrap')).to.deep.equal(['yes', 'no', 'yes', 'no']);
      expect(valuesOf('seeds')[2]).to.match(/:17003\b.*:17004$/);
      expect(valuesOf('region-port')).to.deep.equal(['17005', '17006', '17007', '17008']);
      expect(valuesOf('region-seeds')[2]).to.match(/:17005\b.*:17006$/);
    }
    expect(() => planCluster(['3', '--regions', '5'])).to.throw(ConfigError, 'between 1 and 4');
  });

  it('returns no plan when --help is passed', () => {
    expect(planCluster(['--help'])).to.equal(undefined);
  });

  it('rejects invalid arguments with a one-line error', () => {
    const refused: readonly (readonly [readonly string[], string])[] = [
      [[], 'missing number of nodes'],
      [['0'], 'between 1 and 50'],
      [['51'], 'between 1 and 50'],
      [['three'], "got 'three'"],
      [['3', '4'], "unexpected argument '4'"],
      [['3', '--no-such', '1'], "unknown directive '--no-such'"],
      [['3', '--appendfsync', 'sometimes'], "bad value for 'appendfsync'"],
      [['3', '--quorum', '2 9 1'], "bad value for 'quorum'"],
      [['3', '--port', '0'], '--port must be between 1 and 55533'],
      [['3', '--port', '55534'], '--port must be between 1 and 55533'],
      [['3', '--seeds', 'a:1'], "the cluster sets 'seeds' itself"],
      [['3', '--logfile', 'log'], "the cluster sets 'logfile' itself"],
    ];
    for (const [args, text] of refused) {
      expect(() => planCluster(args), args.join(' ')).to.throw(ConfigError, text);
    }
  });

  it('allows adding nodes to an existing local ring but not omitting a member', () => {
    const three = plan('3');
    expect(validateNodeDirectories(three, [])).to.equal(undefined);
    expect(validateNodeDirectories(three, ['n3', 'n1', 'n2'])).to.equal(undefined);
    expect(validateNodeDirectories(three, ['n1', 'n2'])).to.equal(undefined);
    for (const present of [['n1', 'n2', 'n3', 'n4'], ['n4']]) {
      expect(validateNodeDirectories(three, present)).to.match(
        /holds n\d.*: start 4.*another --dir$/,
      );
    }
  });
});
