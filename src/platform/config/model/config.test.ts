/** Tests the merging and validation of settings. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { beaconTimings } from '../../../domain/cluster/beacon-timing.ts';
import { profiles } from '../../../domain/cluster/gossip-profile.ts';
import { MusterError } from '../../../lib/errors.ts';
import { type ConfigSources, listOf, loadConfig, textOf } from './config.ts';
import { settings } from './settings.ts';
import { timingOf } from './timing.ts';

function load(sources: Partial<ConfigSources> & { toml?: string }) {
  const { toml, ...rest } = sources;
  const file = toml === undefined ? null : { path: 'muster.toml', text: toml };
  return loadConfig({ flags: {}, env: {}, file, ...rest });
}

function loadError(sources: Parameters<typeof load>[0]): MusterError {
  try {
    load(sources);
  } catch (error) {
    assert.ok(error instanceof MusterError);
    return error;
  }
  throw new Error('expected the configuration to be rejected');
}

test('precedence is flag, environment variable, file, default', () => {
  const toml = '[ports]\nhttps = 1001\nlink = 1002\n';
  const env = { MUSTER_HTTP_PORT: '2001', MUSTER_LINK_PORT: '2002' };
  const config = load({ toml, env, flags: { '--http-port': '3001' } });
  assert.deepEqual(config['ports.https'], { text: '3001', origin: '--http-port' });
  assert.deepEqual(config['ports.link'], { text: '2002', origin: 'MUSTER_LINK_PORT' });
  assert.deepEqual(load({ toml })['ports.link'], { text: '1002', origin: 'muster.toml line 3' });
  assert.deepEqual(load({})['ports.link'], { text: '7947', origin: 'default' });
});

test('an invalid value is reported with its line, its value and the allowed values', () => {
  const error = loadError({ toml: '# ports\nname = "nas"\n[ports]\n  https = 99999\n' });
  assert.equal(error.code, 'INVALID_CONFIG');
  assert.match(error.message, /ports\.https is not valid: it must be a port/);
  assert.match(error.details ?? '', /muster\.toml line 4: "99999"/);
});

test('an invalid flag is a usage error', () => {
  assert.equal(loadError({ flags: { '--bind': 'nowhere' } }).code, 'INVALID_ARGUMENT');
});

test('an unknown key is rejected with its line and the closest known key', () => {
  const error = loadError({ toml: '[ports]\nhtps = 1\n' });
  assert.match(error.message, /unknown setting ports\.htps/);
  assert.match(error.details ?? '', /line 2/);
  assert.match(error.suggestion ?? '', /ports\.https/);
});

test('a TOML syntax error is reported with its line', () => {
  const error = loadError({ toml: 'name = "nas"\nbind = \n' });
  assert.match(error.details ?? '', /muster\.toml line 2/);
});

test('lists come from arrays in the file and from commas elsewhere', () => {
  const config = load({ toml: '[worker]\ntags = ["fast", "ssd"]\n' });
  assert.deepEqual(listOf(config, 'worker.tags'), ['fast', 'ssd']);
  const fromEnv = load({ env: { MUSTER_WORKER_TAGS: 'a,b' } });
  assert.deepEqual(listOf(fromEnv, 'worker.tags'), ['a', 'b']);
});

test('PAM roles accept account names and groups', () => {
  const config = load({ toml: '[pam]\nadmins = ["@sudo", "alice"]\n' });
  assert.deepEqual(listOf(config, 'pam.admins'), ['@sudo', 'alice']);
  for (const invalid of ['Alice', '@', 'a b', '-x', 'a,,b', '*']) {
    assert.match(loadError({ env: { MUSTER_PAM_ADMINS: invalid } }).message, /names of accounts/);
  }
});

test('CPU and memory amounts outside the allowed range are rejected', () => {
  for (const invalid of ['cpus = 0.001', 'cpus = 1e6', 'memory = 8', 'memory = "8k"']) {
    const { code, message, details } = loadError({ toml: `[worker]\n${invalid}\n` });
    assert.equal(code, 'INVALID_CONFIG');
    assert.match(message, /it must be (a number, 0\.1 to 65536|at least 1 MiB, such as 8g)/);
    assert.match(details ?? '', /muster\.toml line 2/);
  }
  load({ toml: '[worker]\ncpus = 0.1\nmemory = "1m"\n[memory]\nlend = "0"\n' });
});

test('hostile values are rejected with a MusterError', () => {
  const hostile = ['', '\0', '../../etc', '-1', 'é', 'x'.repeat(5000), '$(id)', 'a b', '\u202e'];
  for (const value of hostile) {
    for (const flag of ['--bind', '--name', '--http-port']) loadError({ flags: { [flag]: value } });
    for (const variable of ['MUSTER_WORKER_MEMORY', 'MUSTER_LOG_LEVEL']) {
      loadError({ env: { [variable]: value } });
    }
  }
});

test('an unset setting has its default value', () => {
  assert.equal(textOf(load({}), 'bind'), '0.0.0.0');
});

test('the gossip key is validated, marked as secret and omitted from errors', () => {
  const key = Buffer.alloc(16, 7).toString('base64');
  assert.equal(load({ env: { MUSTER_GOSSIP_KEY: key } })['gossip.key'].isSecret, true);
  const { message, details } = loadError({ env: { MUSTER_GOSSIP_KEY: `${key}x` } });
  assert.match(message, /16, 24 or 32 bytes/);
  assert.equal(details, 'MUSTER_GOSSIP_KEY');
});

const timing = (env: Record<string, string>) =>
  timingOf(loadConfig({ flags: {}, env, file: null }));

test('the metered profile slows heartbeats, gossip and beacons', () => {
  const { heartbeatMs, gossip, beacons } = timing({ MUSTER_PROFILE: 'metered' });
  assert.equal(heartbeatMs, 60_000);
  assert.equal(gossip.gossipIntervalMs, profiles.calm.gossipIntervalMs);
  assert.equal(beacons, beaconTimings.metered);
});

test('the gossip and beacon profiles override the node profile', () => {
  const metered = timing({ MUSTER_PROFILE: 'metered', MUSTER_BEACON_PROFILE: 'lan' });
  assert.equal(metered.beacons, beaconTimings.lan);
  assert.equal(metered.gossip.gossipIntervalMs, profiles.calm.gossipIntervalMs);
  const normal = timing({ MUSTER_BEACON_PROFILE: 'metered', MUSTER_GOSSIP_PROFILE: 'wan' });
  assert.equal(normal.beacons, beaconTimings.metered);
  assert.equal(normal.gossip.gossipIntervalMs, profiles.wan.gossipIntervalMs);
  assert.equal(normal.heartbeatMs, 5000);
});

test('the examples in the descriptions of lists are valid, including a registry with a port', () => {
  const examples = settings.flatMap(({ key, kind, description }) => {
    const [, example] = /such as `([^`]+)`/.exec(description) ?? [];
    return kind === 'list' && example ? { key, example } : [];
  });
  assert.ok(examples.some(({ example }) => example.includes(':')));
  for (const { key, example } of examples) load({ toml: `${key} = ["${example}"]` });
});
