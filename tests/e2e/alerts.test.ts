import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { AlertMessage } from '../../src/observability/alerts/model/alert.ts';
import { until } from '../support/until.ts';
import type { MusterNode } from './support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from './support/test-bed.ts';

const port = 9099;
/** Writes the body of every request on a line of a file. */
const receiver = `
  const { createServer } = require('node:http');
  const { appendFileSync } = require('node:fs');
  createServer((request, response) => {
    let body = '';
    request.on('data', (chunk) => (body += chunk));
    request.on('end', () => {
      appendFileSync(process.argv[1], body + '\\n');
      response.end();
    });
  }).listen(${port}, '127.0.0.1', () => console.log('listening'));`;

describe('alerts and the logs of daemons', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let worker: MusterNode;
  let posted: string;
  let piped: string;

  useTestBed(async (made) => {
    bed = made;
    const directory = await bed.sharedDirectory('told');
    posted = join(directory, 'posted');
    piped = join(directory, 'piped');
    // The setting is read when the node starts.
    const toml = [
      '[alerts]',
      `webhook = "http://127.0.0.1:${port}/hook"`,
      `command = ["/bin/sh", "-c", "cat >> \\"$1\\"", "sh", "${piped}"]`,
      '',
    ];
    const config = join(bed.directory, 'muster.toml');
    await writeFile(config, toml.join('\n'));
    controller = await bed.node('controller');
    await controller.up({ args: ['--config', config] });
    worker = await bed.node('worker');
    const { code } = await (await controller.client()).request('POST /join/codes', {
      local_role: 'operator',
    });
    await worker.up({ join: code });
    await untilOnline(controller, 2);
    const running = controller.machine.start(process.execPath, ['-e', receiver, posted], {
      isLasting: true,
    });
    await until('the receiver listens', () => running.stdout.includes('listening'));
  });

  const told = (path: string): readonly string[] => {
    if (!existsSync(path)) return [];
    const lines = readFileSync(path, 'utf8').trimEnd().split('\n');
    // What was sent is ours.
    const messages = lines.map((line) => JSON.parse(line) as AlertMessage);
    return messages.flatMap(({ alerts }) =>
      alerts.map(({ rule, node, state }) => `${rule} ${node} ${state}`),
    );
  };
  /** Everything that fires was told, and that is stored. */
  const untilTold = () =>
    until('both are told', async () => {
      const client = await controller.client();
      const channels = await client.request('GET /alerts/channels');
      const { firing } = (await client.request('GET /status')).alerts;
      return firing > 0 && channels.every(({ state, waiting }) => state === 'ok' && waiting === 0);
    });
  const fired = 'node_offline worker firing';
  const over = 'node_offline worker resolved';

  test('a controller that is killed while an alert fires tells it once, and once that it is over', async () => {
    await controller.expect('alerts', 'rule', 'node_offline', '--for', '0s');
    await worker.kill();
    await untilTold();
    assert.deepEqual([told(posted), told(piped)], [[fired], [fired]]);
    await controller.kill();
    await controller.up({ args: ['--config', join(bed.directory, 'muster.toml')] });
    assert.match(await controller.expect('alerts'), /firing +node_offline +worker/);
    await worker.up();
    await until('its end is told', () => told(posted).includes(over) && told(piped).includes(over));
    assert.deepEqual(told(posted), [fired, over]);
    assert.deepEqual(told(piped), [fired, over]);
    assert.match(await controller.expect('alerts', 'list'), /resolved +node_offline +worker/);
  });

  test('the log of a daemon is read and followed from another node, and after its end', async () => {
    const up = /the node is up +node=worker/;
    assert.match(await controller.expect('logs', '--node', 'worker'), up);
    assert.match(await worker.expect('logs', '--node', 'controller'), /the node is up +node=contr/);
    assert.match(await worker.expect('logs', '--level', 'debug'), up);
    const following = controller.start(['logs', '--node', 'worker', '-n', '1', '--follow']);
    await until('it follows', () => following.stdout.includes('\n'));
    await worker.down();
    await worker.up();
    await until('it goes on', () => following.stdout.split('the node is up').length === 2);
    following.signal('SIGINT');
    await worker.down();
    const last = await worker.muster(['logs', '-n', '1']);
    assert.match(last.stdout, /the node has stopped/);
    assert.match(last.stderr, /the local node is not running/);
    await worker.up();
  });

  test('a trial message goes through every channel, and the secret address is shown nowhere', async () => {
    const trial = await controller.expect('alerts', 'test');
    assert.match(trial, /webhook +http:\/\/127\.0\.0\.1:9099 +yes/);
    assert.match(trial, /command +sh +yes/);
    const silence = await controller.expect(
      'alerts',
      'silence',
      '--node',
      'worker',
      '--for',
      '1h',
      '-q',
    );
    assert.match(await controller.expect('alerts', 'unsilence', silence.trim()), /worker/);
    const config = join(bed.directory, 'muster.toml');
    const shown = await controller.expect('config', 'show', '--config', config);
    assert.match(shown, /alerts\.webhook/);
    assert.doesNotMatch(shown, /9099\/hook/);
  });
});
