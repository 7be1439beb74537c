/** Tests how nodes with different mirrors share a lock, and which node provides it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { condaSettingsOf } from './conda-settings.ts';
import {
  explicitFileOf,
  lockLineOf,
  parseInstallerOutput,
  summariseFailure,
  withoutSecrets,
} from './installer-output.ts';
import { chooseSolver } from './solver-choice.ts';

const settingsOf = (text: string) => condaSettingsOf([text], {}, 'arm64');

test('each of conda’s ways to name a mirror is honoured', () => {
  const mirror = 'http://nas/conda-forge';
  const ways = [
    `channels: [${mirror}/]`,
    `channels: [http://nas/other, ${mirror}]`,
    'custom_channels: {conda-forge: http://nas}',
    `mirrored_channels: {conda-forge: [${mirror}]}`,
  ];
  for (const text of ways) assert.equal(settingsOf(text).mirror, mirror, text);
  assert.equal(settingsOf('channel_alias: http://nas/').channelAlias, 'http://nas');
  assert.equal(settingsOf('channels: [conda-forge, http://nas/other]').mirror, undefined);
  assert.equal(settingsOf('channels: [http://vendor/conda, defaults]').mirror, undefined);
  assert.equal(settingsOf('channels: [').platform, 'linux-aarch64');
});

test('a lock has neither the address nor the login of the solver’s mirror', () => {
  const solver = settingsOf('channels: ["https://me:secret@a.example/t/token/conda-forge"]');
  const lineOf = (base: string) =>
    lockLineOf({ url: `${base}/noarch/jq.conda`, sha256: 'ab' }, ['bio', 'conda-forge'], solver);
  const lock = [
    'https://a.example/conda-forge',
    'https://me:secret@b.example/bio',
    'https://c.example/own',
  ].map(lineOf);
  assert.deepEqual(
    explicitFileOf(
      lock,
      ['conda-forge', 'bio'],
      settingsOf('channels: [http://nas/conda-forge]'),
    ).split('\n'),
    [
      '@EXPLICIT',
      'http://nas/conda-forge/noarch/jq.conda#ab',
      'bio/noarch/jq.conda#ab',
      'https://c.example/own/noarch/jq.conda#ab',
      '',
    ],
  );
});

test('a large node solves for itself, and lent or untrusted nodes solve for no other', () => {
  const node = (id: string, gibibytes: number, traits = {}) => ({
    id,
    closedReason: null,
    draining: false,
    ...traits,
    capacity: { milliCpus: 1000, memoryBytes: gibibytes * 2 ** 30 },
  });
  const foreign = [
    node('lent', 64, { isLent: true }),
    node('untrusted', 64, { isUntrusted: true }),
  ];
  const nodes = [...foreign, node('pi', 1), node('desktop', 32), node('laptop', 8)];
  const solverFor = (id: string) => chooseSolver(nodes, id)?.id;
  assert.deepEqual(['pi', 'laptop', 'lent'].map(solverFor), ['desktop', 'laptop', 'desktop']);
  assert.equal(chooseSolver(foreign, 'lent'), undefined);
});

test('an installation sets no variable of Muster, and shares only the pins of an index', () => {
  const env =
    'PATH=/opt/muster-packages/env/bin:/usr/bin\0MUSTER_TASK=x\0R_HOME=/r\0BASH_FUNC_f%%=()\0';
  assert.deepEqual(
    parseInstallerOutput(`six==1.16\nown @ file:///x\n--index-url x\n\0pip:six==1.16\n\0${env}`, {
      A: '1',
    }),
    {
      activation: { path: ['/opt/muster-packages/env/bin'], env: { R_HOME: '/r', A: '1' } },
      pins: ['six==1.16'],
      listed: ['pip:six==1.16', 'own @ file:///x', '--index-url x'],
    },
  );
});

test('the summary of a failure starts at the installer’s error, and has no password', () => {
  const log =
    'Using Python\n  × Failed to fetch https://me:secret@a.example/simple\n  ╰─▶ refused\n';
  assert.equal(summariseFailure(log), 'Failed to fetch https://a.example/simple refused');
});

test('a private channel gets its login back for the download', () => {
  for (const channel of ['https://u:pw@c.example/own/', 'https://c.example/t/abc-1/own']) {
    const lines = explicitFileOf(
      ['https://c.example/own/noarch/jq.conda'],
      [channel],
      settingsOf(''),
    );
    assert.equal(lines.split('\n')[1], `${channel.replace(/\/$/, '')}/noarch/jq.conda`);
  }
});

test('a log does not show a token in the path of a secret index', () => {
  const log = 'Failed to fetch: `https://u:****@host/TOKEN/simple/foo/`';
  assert.equal(
    withoutSecrets(log, ['https://u:pw@host/TOKEN/simple/', '1']),
    'Failed to fetch: `[secret]/foo/`',
  );
});
