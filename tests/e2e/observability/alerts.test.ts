/** End-to-end tests of alert notifications and of reading daemon logs from other nodes. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { AlertMessage } from '../../../src/observability/alerts/model/alert.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const port = 9099;
/** A webhook receiver that appends each request body to a file as one line. */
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

describe('alerts and daemon logs', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let worker: MusterNode;
  let posted: string;
  let piped: string;

  useTestBed(async (testBed) => {
    bed = testBed;
    const directory = await bed.sharedDirectory('notifications');
    posted = join(directory, 'posted');
    piped = join(directory, 'piped');
    controller = await bed.node('controller');
    await controller.up();
    worker = await bed.node('worker');
    const { code } = await (await controller.client()).request('POST /join/codes');
    await worker.up({ join: code });
    await untilOnline(controller, 2);
    const running = controller.machine.start(process.execPath, ['-e', receiver, posted], {
      isLongRunning: true,
    });
    await until('the receiver is listening', () => running.stdout.includes('listening'));
    const add = ['alerts', 'channels', 'create'];
    const stdin = `http://127.0.0.1:${port}/hook\nsigning-secret\n`;
    const { stderr } = await controller.muster([...add, 'webhook', '--signed'], { stdin });
    assert.match(stderr, /added the channel webhook, and sent it a test notification/i);
    await controller.expect(...add, 'command', '--', '/bin/sh', '-c', 'cat >> "$0"', piped);
  });

  const notifications = (path: string): readonly string[] => {
    if (!existsSync(path)) return [];
    const lines = readFileSync(path, 'utf8').trimEnd().split('\n');
    // The daemon under test wrote these lines, so their shape is known.
    const messages = lines.map((line) => JSON.parse(line) as AlertMessage);
    return messages
      .filter((it) => !it.is_test)
      .flatMap(({ alerts }) => alerts.map(({ rule, node, state }) => `${rule} ${node} ${state}`));
  };
  /** Waits until an alert is firing and every channel has delivered it. */
  const untilNotified = () =>
    until('both channels have delivered the alert', async () => {
      const client = await controller.client();
      // Before the alert fires, no channel has anything to deliver either.
      const { firing } = (await client.request('GET /status')).alerts;
      const channels = await client.request('GET /alerts/channels');
      return firing > 0 && channels.every(({ state, waiting }) => state === 'ok' && waiting === 0);
    });
  const fired = 'node_offline worker firing';
  const resolved = 'node_offline worker resolved';

  test('an alert and its resolution are each sent once across a controller kill', async () => {
    await controller.expect('alerts', 'rule', 'node_offline', '--for', '0s');
    await worker.kill();
    await untilNotified();
    assert.deepEqual([notifications(posted), notifications(piped)], [[fired], [fired]]);
    // Commits are ordered, so the deliveries are stored once a later write is.
    await controller.expect('keys', 'create', '--name', 'later', '--role', 'viewer');
    await controller.kill();
    await controller.up();
    assert.match(await controller.expect('alerts'), /firing +node_offline +worker/);
    await worker.up();
    await until(
      'the resolution is delivered',
      () => notifications(posted).includes(resolved) && notifications(piped).includes(resolved),
    );
    assert.deepEqual(notifications(posted), [fired, resolved]);
    assert.deepEqual(notifications(piped), [fired, resolved]);
    assert.match(await controller.expect('alerts', 'list'), /resolved +node_offline +worker/);
  });

  test("a daemon's log can be followed from another node and read after it stops", async () => {
    const up = /the node is up +node=worker/;
    assert.match(await controller.expect('logs', '--node', 'worker'), up);
    assert.match(await worker.expect('logs', '--node', 'controller'), /the node is up +node=contr/);
    assert.match(await worker.expect('logs', '--level', 'debug'), up);
    const following = controller.start(['logs', '--node', 'worker', '-n', '1', '--follow']);
    await until('the first log line arrives', () => following.stdout.includes('\n'));
    await worker.down();
    await worker.up();
    await until(
      'following resumes after the restart',
      () => following.stdout.split('the node is up').length === 2,
    );
    following.signal('SIGINT');
    await worker.down();
    const last = await worker.muster(['logs', '-n', '1']);
    assert.match(last.stdout, /the node has stopped/);
    assert.match(last.stderr, /the local node is not running/);
    await worker.up();
  });

  test('a test alert is sent on every channel, and the secret webhook URL is never shown', async () => {
    const testOutput = await controller.expect('alerts', 'test');
    assert.match(testOutput, /webhook +http:\/\/127\.0\.0\.1:9099 +yes/);
    assert.match(testOutput, /command +sh +yes/);
    const silence = await controller.expect(
      'alerts',
      'silence',
      '--node',
      'worker',
      '--for',
      '1h',
      '-q',
    );
    assert.match(
      await controller.expect('alerts', 'unsilence', silence.trim(), '--format', 'json'),
      /worker/,
    );
    await controller.expect('alerts', 'channels', 'remove', 'command');
    assert.equal(await controller.expect('alerts', 'channels', 'list', '-q'), 'webhook\n');
    const shown = await controller.expect('alerts', 'channels');
    assert.doesNotMatch(shown + controller.log(1e6), /9099\/hook|signing-secret/);
  });
});
