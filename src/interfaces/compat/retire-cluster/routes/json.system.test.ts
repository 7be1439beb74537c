/** Tests of Retire-Cluster's JSON routes: task types, commands and bad input. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { startCluster } from '../../../../daemon/testing/setup.ts';
import { argumentsOf } from '../model/command.ts';
import { resultDataOf, specOf } from '../model/task-types.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('submitter');
const post = (path: string, json: object) =>
  client.call('POST', `/retire-cluster/api/v1/${path}`, { key, json });

test('each task type runs, and returns the result that Retire-Cluster documents', () => {
  const cases = [
    ['echo', { text: '%d "a"' }, { echo: { text: '%d "a"' } }],
    ['sleep', { duration: 0.01 }, { slept_for: 0.01 }],
    ['python_eval', { expression: '[1, "a"]' }, { result: [1, 'a'], expression: '[1, "a"]' }],
    ['command', { command: 'echo a' }, { return_code: 0, stdout: 'a\n', stderr: '' }],
    ['system_info', {}, { platform: 'linux' }],
    ['http_request', { url: 'data:,hello' }, { content: 'hello' }],
  ] as const;
  for (const [name, payload, expected] of cases) {
    const { command, env } = specOf({ task_type: name, payload });
    const options = { encoding: 'utf8', env: { PATH: '/usr/bin:/bin', ...env } } as const;
    const { stdout, stderr, status } = spawnSync('env', command, options);
    const result = resultDataOf(name, { command, exitCode: status, stdout, stderr });
    assert.partialDeepStrictEqual(result, expected, `${name}: ${stderr}`);
  }
});

test('requirements select nodes, and device roles become tags', () => {
  const requirements = { min_cpu_cores: 2, min_memory_gb: 1.5, required_role: 'compute' };
  assert.deepEqual(specOf({ task_type: 'system_info', requirements }).requirements, {
    node: 'cpus>=2 memory>=1.5g',
    tags: ['general_compute', 'script_execution'],
  });
});

test('an invalid task is rejected with the field that is wrong', async () => {
  for (const [json, expected] of [
    [{ task_type: 'constructor' }, /unknown task type.*python_eval/],
    [{ task_type: 7 }, /task_type/],
    [{ task_type: 'python_eval', payload: {} }, /expression is missing/],
    [{ task_type: 'sleep', payload: { seconds: 1 } }, /unknown field seconds/],
    [{ task_type: 'command', payload: { command: 'a\0' } }, /command/],
    [{ task_type: 'echo', requirements: { required_role: 'a b' } }, /tags/],
  ] as const) {
    const { status, text } = await post('tasks', json);
    assert.equal(status, 400, text);
    assert.match(text, expected);
  }
});

test('a task with the same task_id is created once, and has no result while it waits', async () => {
  const submit = () => post('tasks', { task_type: 'echo', task_id: 'abc' });
  const ids = [await submit(), await submit()].map(
    ({ text }) => /"task_id":"(\w+)"/.exec(text)?.[1],
  );
  assert.ok(ids[0] !== undefined && ids[0] === ids[1], String(ids));
  const path = `/retire-cluster/api/v1/tasks/${ids[0]}`;
  assert.equal((await client.call('GET', `${path}/result`, { key })).status, 404);
  const headers = { 'content-type': 'application/json' };
  assert.equal((await client.call('POST', `${path}/cancel`, { key, headers })).status, 200);
  assert.match((await client.call('GET', `${path}/result`, { key })).text, /"status":"cancelled"/);
});

test('the device list has the content type that Retire-Cluster tests for', async () => {
  const { headers } = await client.call('GET', '/api/v1/devices', { key });
  assert.equal(headers['content-type'], 'application/json');
});

test('commands are translated, and the arguments of a task stay unchanged', () => {
  for (const [line, format, expected] of [
    ['devices list --status=online', 'text', 'nodes list --state=online'],
    ['export tasks --format=csv', 'json', 'tasks list --format=csv'],
    ['cluster health', 'json', '--format json status'],
    ["muster run -- x --status '|'", 'text', 'run -- x --status |'],
  ] as const)
    assert.equal(argumentsOf(line, format).join(' '), expected);
  for (const line of ['devices list | grep a', "devices 'list"])
    assert.throws(() => argumentsOf(line, 'text'), /not valid/);
});

test('the shortest of several timeouts applies', () => {
  for (const [own, timeout, required] of [
    [5, 60, 90],
    [60, 5, 90],
    [90, 60, 5],
  ] as const) {
    const payload = { command: 'true', timeout: own };
    const requirements = { timeout_seconds: required };
    assert.equal(specOf({ task_type: 'command', payload, timeout, requirements }).timeout_ms, 5000);
  }
});

test('an invalid or conflicting Idempotency-Key header is rejected', async () => {
  for (const [value, json] of [
    ['a b', { task_type: 'echo' }],
    ['a', { task_type: 'echo', task_id: 'b' }],
  ] as const) {
    const options = { key, json, headers: { 'idempotency-key': value } };
    const { status, text } = await client.call('POST', '/retire-cluster/api/v1/tasks', options);
    assert.equal(status, 400, text);
    assert.match(text, /idempotency-key/i);
  }
});

test('a submission by task type needs a key, and the submitter role', async () => {
  const json = { task_type: 'echo' };
  assert.equal((await client.call('POST', '/retire-cluster/api/v1/tasks', { json })).status, 401);
  const viewer = await cluster.key('viewer');
  assert.equal(
    (await client.call('POST', '/retire-cluster/api/v1/tasks', { key: viewer, json })).status,
    403,
  );
});

test('a device can be shown, counted and pinged', async () => {
  await cluster.join('pi');
  const get = async (path: string) =>
    (await client.call('GET', `/retire-cluster/api/v1/${path}`, { key })).json.data;
  for (const path of ['devices/pi', 'devices/pi/status'])
    assert.partialDeepStrictEqual(await get(path), { device_id: 'pi' });
  assert.partialDeepStrictEqual(await get('devices/summary'), { total_devices: 2 });
  assert.partialDeepStrictEqual(await get('cluster/metrics'), { devices: { total: 2 } });
  assert.partialDeepStrictEqual((await post('devices/pi/ping', {})).json.data, {
    ping_successful: false,
  });
  assert.equal((await post('devices/none/ping', {})).status, 404);
});

test('the task list can be filtered by status and type', async () => {
  await post('tasks', { task_type: 'sleep', payload: { duration: 1 } });
  const list = (query: string) =>
    client.call('GET', `/retire-cluster/api/v1/tasks?${query}`, { key });
  assert.partialDeepStrictEqual(
    (await list('status=queued&task_type=sleep&page_size=5')).json.data,
    [{ task_type: 'sleep', status: 'queued' }],
  );
  assert.deepEqual((await list('status=success')).json.data, []);
  for (const query of ['status=done', 'status=queued&page=x'])
    assert.equal((await list(query)).status, 400);
  assert.equal(
    (await client.call('GET', '/retire-cluster/api/v1/tasks?status=queued')).status,
    401,
  );
});

test('the REST API returns its lists in pages, also without a filter', async () => {
  const list = async (path: string): Promise<readonly { task_id?: string }[]> => {
    const { status, text, json } = await client.call('GET', `/retire-cluster/api/v1/${path}`, {
      key,
    });
    assert.equal(status, 200, text);
    return json.data;
  };
  const queries = ['status=all', 'page_size=1', 'role=mobile', 'tags=a', 'tags=a&tags=b'];
  const counts = await Promise.all(
    queries.map(async (query) => (await list(`devices?${query}`)).length),
  );
  assert.deepEqual(counts, [2, 1, 0, 0, 0]);
  const [task] = await list('tasks');
  assert.partialDeepStrictEqual((await post(`tasks/${task?.task_id}/retry`, {})).json.data, {
    status: 'queued',
  });
  assert.equal((await client.call('GET', '/retire-cluster/health')).text, '{"status":"healthy"}');
});
