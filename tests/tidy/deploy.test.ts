/** Checks the Dockerfile and the Compose file in deploy/ against the code. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { longRunningEnvironment } from '../../src/lib/subprocess.ts';
import { settings } from '../../src/platform/config/model/settings.ts';
import { root } from './source.ts';

const read = (name: string): string => readFileSync(join(root, name), 'utf8');
const defaultOf = (key: string): number =>
  Number(settings.find((setting) => setting.key === key)?.default);

/** The Dockerfile's instructions with continuation lines joined, such as `['USER', 'muster']`. */
const instructions = read('deploy/Dockerfile')
  .replaceAll('\\\n', ' ')
  .split('\n')
  .filter((line) => /^[A-Z]/.test(line))
  .map((line) => /^(\w+)\s+(.*)$/.exec(line)?.slice(1) ?? []);
const argumentsOf = (name: string): readonly string[] =>
  instructions.filter(([word]) => word === name).map(([, rest = '']) => rest);

describe('the Dockerfile', () => {
  test('runs as a non-root user who owns the data directory', () => {
    assert.deepEqual(argumentsOf('USER'), ['muster']);
    assert.deepEqual(argumentsOf('VOLUME'), ['/var/lib/muster']);
    assert.match(argumentsOf('ENV').join(' '), /\bMUSTER_HOME=\/var\/lib\/muster\b/);
    const user = /useradd --system --home-dir \/var\/lib\/muster --create-home muster$/m;
    assert.match(argumentsOf('RUN').join(' '), user);
  });

  test('sets the same runtime environment variables as every other daemon', () => {
    const set = argumentsOf('ENV').join(' ').split(/\s+/);
    for (const [name, value] of Object.entries(longRunningEnvironment)) {
      assert.ok(set.includes(`${name}=${value}`), `${name}=${value} is missing`);
    }
  });

  test('exposes the default ports', () => {
    const gossip = defaultOf('ports.gossip');
    const beacon = defaultOf('ports.beacon');
    assert.deepEqual(
      argumentsOf('EXPOSE').join(' ').split(' ').sort(),
      [
        `${beacon}/udp`,
        `${beacon + 1}/udp`,
        `${defaultOf('ports.https')}/tcp`,
        `${gossip}/tcp`,
        `${gossip}/udp`,
        `${defaultOf('ports.link')}/tcp`,
      ].sort(),
    );
  });

  test('starts the daemon from the built executable', () => {
    assert.deepEqual(JSON.parse(argumentsOf('CMD')[0] ?? ''), ['muster', '__daemon']);
    const copied = argumentsOf('COPY').filter((copy) => copy.startsWith('--from=build'));
    assert.deepEqual(copied, ['--from=build /build/muster /usr/local/bin/muster']);
    assert.match(
      argumentsOf('RUN').join(' '),
      /npm run build .*&& mv dist\/muster-linux-\* muster/,
    );
  });
});

test('the Compose file builds the Dockerfile and uses host networking and a read-only root', () => {
  const lines = read('deploy/compose.yaml')
    .split('\n')
    .map((line) => line.trim());
  for (const line of [
    'dockerfile: deploy/Dockerfile',
    'network_mode: host',
    'read_only: true',
    'init: true',
    '- state:/var/lib/muster',
    '- ALL',
    '- no-new-privileges:true',
  ]) {
    assert.ok(lines.includes(line), line);
  }
  assert.ok(!lines.includes('ports:'), 'ports are ignored with host networking');
});
