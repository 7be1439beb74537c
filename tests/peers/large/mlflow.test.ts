/** Exports the trace of a task to a real MLflow server, and reads it back through MLflow's API. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { type MusterHome, startMuster } from '../../browser/muster-home.ts';
import { condaPrefix } from '../../setup/system-packages.js';
import { until } from '../../support/until.ts';

const host = '127.64.0.3';
const port = '24318';
const url = `http://${host}:${port}`;

const directory = await mkdtemp(join(tmpdir(), 'mlflow-'));
// This is the process that `mlflow server` starts, without its workers for background jobs.
const server = spawn(
  join(condaPrefix, 'bin', 'python'),
  ['-m', 'uvicorn', 'mlflow.server.fastapi_app:app', '--host', host, '--port', port],
  {
    cwd: directory,
    stdio: 'ignore',
    env: {
      _MLFLOW_SERVER_FILE_STORE: `sqlite:///${directory}/db`,
      _MLFLOW_SERVER_ARTIFACT_ROOT: join(directory, 'artifacts'),
      MLFLOW_SERVER_DISABLE_SECURITY_MIDDLEWARE: 'true',
      MLFLOW_DISABLE_TELEMETRY: 'true',
    },
  },
);
const exited = once(server, 'exit');
let node: MusterHome | undefined;
after(async () => {
  await node?.stop();
  server.kill('SIGKILL');
  await exited;
  await rm(directory, { recursive: true });
});

test('MLflow shows the trace of a task', async () => {
  await until(
    'MLflow has started',
    async () => (await fetch(`${url}/api/2.0/mlflow/experiments/get?experiment_id=0`)).ok,
  );
  node = await startMuster(host, undefined, {
    OTEL_EXPORTER_OTLP_ENDPOINT: url,
    OTEL_EXPORTER_OTLP_HEADERS: 'x-mlflow-experiment-id=0',
  });
  const id = (await node.muster('run', '--detach', '--output', 'out', '--', 'touch', 'out')).trim();
  const task = JSON.parse(await node.muster('tasks', 'show', id, '--format', 'json'));
  const trace = await until('MLflow has the trace', async () => {
    const response = await fetch(`${url}/api/3.0/mlflow/traces/get?trace_id=tr-${task.trace_id}`);
    return response.ok && JSON.parse(await response.text()).trace;
  });
  const spans: { name: string; span_id: string; parent_span_id?: string }[] = trace.spans;
  const nameOf = (spanId?: string) => spans.find((span) => span.span_id === spanId)?.name ?? 'root';
  assert.deepEqual(
    spans.map((span) => `${nameOf(span.parent_span_id)} > ${span.name}`).toSorted(),
    ['attempt > upload outputs', 'root > task', 'task > attempt', 'task > queued'],
  );
  assert.equal(trace.trace_info.state, 'OK');
});
