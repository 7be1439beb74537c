/** Follows requests through two real nodes, which export spans and logs to an OTLP receiver. */

import assert from 'node:assert/strict';
import { execFile, spawnSync } from 'node:child_process';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { get } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { type MusterHome, startMuster } from '../../../tests/browser/muster-home.ts';
import { missingPackages, systemPath } from '../../../tests/setup/system-packages.js';
import { until } from '../../../tests/support/until.ts';
import type { AuditView } from '../../cluster/accounts/api/audit.ts';
import type { EventView } from '../../cluster/events/api.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import type { RequestEntryView } from '../requests/api.ts';
import { startOtlpReceiver } from './testing.ts';

const controllerHost = '127.64.0.1';
const workerHost = '127.64.0.2';
const gatewayPort = 24_443;
const traceId = 'ab'.repeat(16);
const clientSpanId = 'cd'.repeat(8);
const traceparent = `00-${traceId}-${clientSpanId}-01`;

let receiver: Awaited<ReturnType<typeof startOtlpReceiver>>;
let controller: MusterHome;
let worker: MusterHome;
let directory = '';
const started: MusterHome[] = [];

const json = async (node: MusterHome, ...args: string[]) =>
  JSON.parse(await node.muster(...args, '--format', 'json'));

/** Returns the records of a request as `SOURCE NODE: MESSAGE`, once the expected ones exist. */
function untilRecords(id: string, expected: readonly string[]): Promise<unknown> {
  return until(`request ${id} has the records ${expected.join(', ')}`, async () => {
    const lines = (await controller.muster('logs', '--request', id, '--format', 'json'))
      .trim()
      .split('\n');
    const found = lines.map((line) => {
      const { source, node, message }: RequestEntryView = JSON.parse(line);
      return `${source} ${node}: ${message}`;
    });
    assert.deepEqual(
      expected.filter((one) => !found.includes(one)),
      [],
      found.join('\n'),
    );
    return true;
  });
}

function fetchText(url: string, headers: Record<string, string>): Promise<string> {
  return new Promise((resolve, reject) => {
    get(
      url,
      { headers, rejectUnauthorized: false, agent: false, servername: headers['host'] },
      (response) => resolve(text(response)),
    ).on('error', reject);
  });
}

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'tracing-'));
  receiver = await startOtlpReceiver(controllerHost);
  // On a node that is started as root, the daemon cannot read this file itself.
  await writeFile(join(directory, 'headers'), 'authorization=from-file\n', { mode: 0o600 });
  const common = {
    OTEL_EXPORTER_OTLP_ENDPOINT: receiver.url,
    MUSTER_LOG_FORWARD: 'otlp',
    MUSTER_MEMORY_LEND: '0',
    MUSTER_BEACON_ENABLED: 'off',
    MUSTER_GATEWAY_PORT: String(gatewayPort),
  };
  controller = await startMuster(controllerHost, undefined, {
    ...common,
    MUSTER_NAME: 'first',
    MUSTER_OTLP_HEADERS_FILE: join(directory, 'headers'),
  });
  started.push(controller);
  const { code } = await json(controller, 'nodes', 'invite');
  worker = await startMuster(workerHost, code, {
    ...common,
    MUSTER_NAME: 'second',
    MUSTER_LOG_FORWARD_SERVICES: 'on',
    OTEL_EXPORTER_OTLP_HEADERS: 'authorization=from-variable',
  });
  await worker.started();
  started.push(worker);
  await until(
    'both nodes are online',
    async () => (await json(controller, 'status')).nodes.online === 2,
  );
});
after(async () => {
  for (const node of started.toReversed()) await node.stop();
  receiver.stop();
  await rm(directory, { recursive: true });
});

test('a task continues the trace of the CLI, with spans for queueing, attempts and transfers', async () => {
  await writeFile(join(directory, 'in'), 'hello');
  const script = 'echo "$TRACEPARENT $TRACESTATE" > out; env; test "$MUSTER_ATTEMPT_NUMBER" = 2';
  const flags = [
    '--detach',
    '--on',
    'second',
    '--retries',
    '1',
    '--input',
    'in',
    '--output',
    'out',
  ];
  const {
    argv: [program, ...args],
    env,
  } = worker.terminalCommand('run', ...flags, '--', 'sh', '-c', script);
  const running = promisify(execFile)(program, args, {
    cwd: directory,
    env: { ...env, TRACEPARENT: traceparent, TRACESTATE: 'a=1' },
  });
  running.child.stdin?.end();
  const id = (await running).stdout.trim();

  const inTrace = () => receiver.spans.filter((span) => span.traceId === traceId);
  const spans = await until('the spans have arrived', () => inTrace().length >= 9 && inTrace());
  const names = new Map([
    [clientSpanId, 'client'],
    ...spans.map((span) => [span.id, span.name] as const),
  ]);
  const attempt = (result: string) => [
    'task > queued',
    `task > attempt${result}`,
    'attempt > download inputs',
    'attempt > upload outputs',
  ];
  assert.deepEqual(
    spans.map(
      ({ name, parentId, isError }) =>
        `${names.get(parentId)} > ${name}${isError ? ' failed' : ''}`,
    ),
    ['client > task', ...attempt(' failed'), ...attempt('')],
  );
  const task: TaskView = await json(controller, 'tasks', 'show', id);
  assert.equal(task.trace_id, traceId);
  assert.partialDeepStrictEqual(spans[0], {
    startMs: Date.parse(task.created_at),
    endMs: Date.parse(task.ended_at ?? ''),
    attributes: {
      'muster.task.id': id,
      'muster.request.id': task.request_id,
      'service.name': 'muster',
    },
  });
  assert.equal(spans[3]?.attributes['muster.transfer.size_bytes'], 5);
  const variables = await controller.muster('logs', id);
  assert.match(variables, new RegExp(`^TRACEPARENT=00-${traceId}-${spans[6]?.id}-01$`, 'm'));
  assert.match(variables, /^TRACESTATE=a=1$/m);
  assert.doesNotMatch(variables, /OTEL_/);

  await untilRecords(String(task.request_id), [
    'log second: forwarded an API request',
    'log first: handled an API request',
    'log second: starting an attempt',
    'log second: an attempt ended',
    'event second: task.completed',
  ]);
  assert.match(
    await controller.muster('logs', '--request', String(task.request_id)),
    /info +log second +an attempt ended +taskId=/,
  );
});

test('the request that cancels a task is found on its node', async () => {
  const id = (
    await controller.muster('run', '--detach', '--on', 'second', '--', 'sleep', '600')
  ).trim();
  await until(
    'the task runs',
    async () => (await json(controller, 'tasks', 'show', id)).state === 'running',
  );
  await controller.muster('tasks', 'cancel', id);
  const { request_id: requestId } = await until('the task is cancelled', async () => {
    const events: EventView[] = await json(controller, 'events');
    return events.find(({ type }) => type === 'task.cancelled');
  });
  await untilRecords(String(requestId), [
    'log second: cancelling an attempt',
    'event second: task.cancelled',
  ]);
  // Without a traceparent, the task is the root of a new trace.
  const root = await until('the span has arrived', () =>
    receiver.spans.find(
      ({ name, attributes }) => name === 'task' && attributes['muster.task.id'] === id,
    ),
  );
  assert.equal(root.parentId, '');
});

test('the gateway passes traceparent to a service, whose output is forwarded', async () => {
  const server = `
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        print('header', self.headers['traceparent'], 'variable', os.environ.get('TRACEPARENT'))
        self.send_error(418)
http.server.HTTPServer(('127.0.0.1', int(os.environ['PORT'])), Handler).serve_forever()`;
  await controller.muster(
    'deploy',
    'web',
    '--port',
    'http',
    '--on',
    'second',
    '--',
    '/usr/bin/python3',
    '-c',
    server,
  );
  await until('the service responds', async () =>
    (
      await fetchText(`https://${controllerHost}:${gatewayPort}/`, {
        host: 'web.local',
        traceparent,
      })
    ).includes('418'),
  );
  const line = await until('the output has arrived', () =>
    receiver.logs.find(({ body }) => body === `header ${traceparent} variable None`),
  );
  assert.partialDeepStrictEqual(line.attributes, {
    'service.namespace': 'muster-services',
    'service.name': 'web',
    'host.name': 'second',
    'log.iostream': 'stdout',
  });
  const audit: AuditView[] = await json(controller, 'audit');
  const { request_id: requestId, action } = audit.find(({ subject }) => subject === 'web') ?? {};
  await untilRecords(String(requestId), [
    `audit null: ${action}`,
    'log second: starting an attempt',
  ]);
});

test('OTLP headers reach the receiver, and appear in no log', async () => {
  for (const [node, name] of [
    [controller, 'first'],
    [worker, 'second'],
  ] as const) {
    await until(`the log of ${name} has arrived`, () =>
      receiver.logs.some(
        ({ body, attributes }) => body === 'the node is up' && attributes['host.name'] === name,
      ),
    );
    assert.doesNotMatch(await node.muster('logs', '--lines', '1000'), /from-(file|variable)/);
  }
  assert.deepEqual(
    new Set(receiver.requests.map(({ authorization }) => authorization)),
    new Set(['from-file', 'from-variable']),
  );
});

test('promtool accepts the metrics and the queries of the dashboard', {
  skip: missingPackages(['prometheus']).length > 0 && 'promtool is not installed',
}, async () => {
  const { key } = await json(controller, 'keys', 'create', '--role', 'viewer', '--name', 'metrics');
  const metrics = await until('the worker has reported its counters', async () => {
    const body = await fetchText(`${controller.origin}/metrics`, {
      authorization: `Bearer ${key}`,
    });
    return (
      body.includes('muster_export_dropped_total{node="second",signal="service_logs"} 0') && body
    );
  });
  assert.match(metrics, /^muster_task_duration_seconds_count\{state="completed"\} 1$/m);
  assert.ok(Number(/^muster_task_queue_wait_seconds_count (\d+)$/m.exec(metrics)?.[1]) >= 4);
  const promtool = (args: string[], input = '') => {
    const { status, stdout, stderr } = spawnSync('promtool', args, {
      input,
      encoding: 'utf8',
      env: { PATH: systemPath() },
    });
    assert.equal(status, 0, stdout + stderr);
  };
  promtool(['check', 'metrics'], metrics);

  const deploy = join(import.meta.dirname, '../../../deploy');
  const { panels }: { panels: { targets: { expr: string }[] }[] } = JSON.parse(
    await readFile(join(deploy, 'grafana-dashboard.json'), 'utf8'),
  );
  const rules = panels
    .flatMap(({ targets }) => targets)
    .map(({ expr }, index) => ({
      record: `query${index}`,
      expr: expr.replaceAll('$__rate_interval', '1m'),
    }));
  await writeFile(
    join(directory, 'rules.yml'),
    JSON.stringify({ groups: [{ name: 'dashboard', rules }] }),
  );
  promtool(['check', 'rules', join(directory, 'rules.yml'), join(deploy, 'alerts.yml')]);
});

test('the tasks of a job array join the trace of the request', async () => {
  const arrayTraceId = 'ef'.repeat(16);
  const {
    argv: [program, ...args],
    env,
  } = controller.terminalCommand('run', '--detach', '--array', '1-2', '--', 'true');
  const running = promisify(execFile)(program, args, {
    env: { ...env, TRACEPARENT: `00-${arrayTraceId}-${clientSpanId}-01` },
  });
  running.child.stdin?.end();
  await running;
  await until(
    'both tasks have a span',
    () =>
      receiver.spans.filter((span) => span.traceId === arrayTraceId && span.name === 'task')
        .length === 2,
  );
});

test('after a restart, a daemon forwards the new output of a service, and not the old', async () => {
  const linesWith = (marker: string) => receiver.logs.filter(({ body }) => body.includes(marker));
  const request = async (marker: string) => {
    const headers = { host: 'web.local', traceparent: marker };
    await until('the service responds', async () =>
      (await fetchText(`https://${controllerHost}:${gatewayPort}/`, headers)).includes('418'),
    );
    await until(`"${marker}" has arrived`, () => linesWith(marker).length > 0);
  };
  await request('before-restart');
  await worker.muster('down');
  const count = linesWith('before-restart').length;
  await worker.muster('up', '--detach', '--bind', workerHost);
  await request('after-restart');
  assert.equal(linesWith('before-restart').length, count);
});
