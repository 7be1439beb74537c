/**
 * Tests that invalid, malformed and hostile requests get clear errors and do not disrupt the
 * server.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { connect, type TLSSocket } from 'node:tls';
import { until } from '../../../tests/support/until.ts';
import { errorFromResponse } from '../../client/errors.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { platformLimits } from '../limits.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');

async function stillWorks(): Promise<void> {
  assert.equal((await client.call('GET', '/api/v1/status', { key })).status, 200);
  assert.deepEqual(
    cluster.log.lines.filter(({ message }) => message.includes('unexpectedly')),
    [],
  );
}

/** Asserts the status, the error code and that the error envelope is complete. */
function assertError(
  response: { status: number; json: Record<string, unknown> },
  status: number,
  code: string,
  label = '',
): void {
  const { json } = response;
  assert.equal(response.status, status, `${label} ${JSON.stringify(json)}`);
  assert.equal(json['status'], 'error', label);
  assert.equal(json['error_code'], code, label);
  assert.ok(String(json['message']).length > 5, label);
  assert.ok('details' in json && 'suggestion' in json && 'request_id' in json, label);
}

const command = ['true'];
const input = { path: 'a', sha256: 'a'.repeat(64), size_bytes: 1 };

/** Invalid task specs, each with a pattern that the error must match. */
const badSpecs: readonly [what: string, spec: unknown, says: RegExp][] = [
  ['a non-object body', [], /the body is not valid.*the value must be an object/],
  ['a null body', null, /the body is not valid/],
  ['no command', {}, /the field command is missing/],
  ['empty command', { command: [] }, /a command is required/],
  ['a string as command', { command: 'true' }, /the field command .* must be an array/],
  ['a number as argument', { command: ['echo', 1] }, /command\/1 .* must be a string; received 1/],
  ['NUL in an argument', { command: ['a\u0000b'] }, /command\/0 .* NUL/],
  ['empty program', { command: [''] }, /command\/0 .* name is empty/],
  [
    'an argument that is too long',
    { command: ['x'.repeat(taskLimits.argumentBytesMax + 1)] },
    /at most 131072/,
  ],
  ['unknown field', { command, comand: 1 }, /unknown field comand.*did you mean command\?/],
  ['nested unknown field', { command, resources: { cpu: 1 } }, /resources\/cpu.*did you mean cpus/],
  ['text as number', { command, resources: { cpus: '2' } }, /must be a number; received \\"2\\"/],
  ['negative number', { command, resources: { cpus: -1 } }, /must be more than 0; received -1/],
  ['huge number', { command, timeout_ms: 1e300 }, /timeout_ms/],
  ['fraction', { command, max_retries: 1.5 }, /must be an integer/],
  ['unknown priority', { command, priority: 'asap' }, /must be one of: low, normal, high, urgent/],
  ['unknown driver', { command, driver: 'docker' }, /must be one of: exec/],
  ['bad variable name', { command, env: { 'A B': 'x' } }, /not a valid environment variable name/],
  [
    'a variable __proto__',
    JSON.parse('{"command":["a"],"env":{"__proto__":"x"}}'),
    /not a valid environment variable name/,
  ],
  ['NUL in a variable', { command, env: { A: '\u0000' } }, /env\/A .* NUL/],
  ['number as variable', { command, env: { A: 1 } }, /env\/A .* must be a string/],
  ['path traversal in an output', { command, outputs: ['../../etc'] }, /inside the work directory/],
  ['embedded path traversal', { command, outputs: ['a/../../b'] }, /inside the work directory/],
  [
    'path traversal after a line break',
    { command, outputs: ['a\n/../../b'] },
    /inside the work directory/,
  ],
  ['absolute path as output', { command, outputs: ['/etc/passwd'] }, /inside the work directory/],
  ['backslash in a path', { command, outputs: ['..\\etc'] }, /inside the work directory/],
  [
    'path traversal in an input',
    { command, inputs: [{ ...input, path: '..' }] },
    /inside the work directory/,
  ],
  ['bad hash', { command, inputs: [{ ...input, sha256: '../../x' }] }, /lower-case hex/],
  ['input twice', { command, inputs: [input, input] }, /listed twice/],
  ['input not uploaded', { command, inputs: [input] }, /no file with the hash/],
  ['bad node', { command, requirements: { node: '' } }, /must not be empty/],
  ['bad tag', { command, requirements: { tags: ['a b'] } }, /letters, digits/],
  ['its command misspelt', { comand: ['ls'] }, /unknown field comand.*did you mean command\?/],
  [
    'a volume name reserved for caches',
    { command, volumes: { _x: '/x' } },
    /name .*_x.* in volumes.* begin with a letter/,
  ],
  [
    'a relative mount path',
    { command, mounts: { rel: '/x' } },
    /name .*rel.* in mounts.* absolute path/,
  ],
  ['a mount over the system', { command, mounts: { '/x': '/etc' } }, /reserved system path/],
  [
    'path traversal in a cache name',
    { command, caches: ['../x'] },
    /must begin with a letter or digit/,
  ],
  ['a name that is too long', { command, name: 'x'.repeat(129) }, /128 characters; received 129 c/],
  [
    'replace_after with wait',
    { command, on_disconnect: 'wait', replace_after_ms: 5000 },
    /reschedule/,
  ],
];

test('an invalid field has a reason code, its path and the violated limit', async () => {
  const response = await client.call('GET', '/api/v1/tasks?page=0', { key });
  assert.deepEqual(errorFromResponse(response.status, response.text, 'the node').reason, {
    code: 'invalid_field',
    field: 'page',
    range: { value: 0, limit: 1 },
  });
});

for (const [what, spec, expected] of badSpecs) {
  test(`a task with ${what} is rejected with an error that names the field and the constraint`, async () => {
    const response = await client.call('POST', '/api/v1/tasks', { key, json: spec });
    const isTooLarge = response.status === 413;
    assertError(
      response,
      isTooLarge ? 413 : 400,
      isTooLarge ? 'PAYLOAD_TOO_LARGE' : 'INVALID_ARGUMENT',
      what,
    );
    assert.match(response.text, expected);
    await stillWorks();
  });
}

test('shell metacharacters in a name are accepted unchanged', async () => {
  const json = {
    command: ['echo', '$(rm -rf /)', '`id`; |'],
    name: '$(id); `x` | & <b>"\'',
    queue_if_unsatisfiable: true,
  };
  const response = await client.call('POST', '/api/v1/tasks', { key, json });
  assert.equal(response.status, 201);
  assert.equal((response.json.data as { name: string }).name, json.name);
});

test('an invalid task in a batch is identified, and no task is submitted', async () => {
  const good = { command, queue_if_unsatisfiable: true };
  const earlier = await client.call('GET', '/api/v1/tasks?page_size=1', { key });
  const invalidSpecs = [{ command: [1] }, { command, env: { '1': '' } }];
  for (const bad of invalidSpecs) {
    const response = await client.call('POST', '/api/v1/tasks/batch', {
      key,
      json: { tasks: [good, bad] },
    });
    assertError(response, 400, 'INVALID_ARGUMENT');
    assert.match(response.text, /tasks\/1\//);
  }
  const many = Array.from({ length: taskLimits.batchTasksMax + 1 }, () => good);
  const tooMany = await client.call('POST', '/api/v1/tasks/batch', { key, json: { tasks: many } });
  assertError(tooMany, 400, 'INVALID_ARGUMENT');
  assert.match(tooMany.text, /at most 1000 items/);
  const later = await client.call('GET', '/api/v1/tasks?page_size=1', { key });
  assert.deepEqual(later.json['pagination'], earlier.json['pagination']);
});

test('a task that is too large for the control link is rejected', async () => {
  const json = {
    command: ['echo', ...Array<string>(5).fill('x'.repeat(taskLimits.argumentBytesMax))],
  };
  assertError(await client.call('POST', '/api/v1/tasks', { key, json }), 413, 'PAYLOAD_TOO_LARGE');
});

test('malformed bodies and unsupported content types are rejected', async () => {
  const post = (body: string | Buffer, headers: Record<string, string>) =>
    client.call('POST', '/api/v1/tasks', { key, body, headers });
  const json = { 'content-type': 'application/json' };
  assertError(await post('{"command": [', json), 400, 'INVALID_ARGUMENT', 'truncated JSON');
  assertError(await post('', json), 400, 'INVALID_ARGUMENT', 'empty');
  assertError(await post(Buffer.from([0xff, 0xfe, 0x00]), json), 400, 'INVALID_ARGUMENT', 'bytes');
  assertError(
    await post('{"__proto__": {"x": 1}, "command": ["a"]}', json),
    400,
    'INVALID_ARGUMENT',
    '__proto__',
  );
  assert.match(
    (await post('{"command": x', json)).text,
    /not valid JSON.*Unexpected identifier \\"x/s,
  );
  assertError(await post('[[[['.repeat(10_000), json), 400, 'INVALID_ARGUMENT', 'deep');
  assertError(
    await post('command=true', { 'content-type': 'application/x-www-form-urlencoded' }),
    415,
    'INVALID_ARGUMENT',
    'form',
  );
  assertError(await post('<x/>', { 'content-type': 'text/xml' }), 415, 'INVALID_ARGUMENT', 'xml');
  assertError(await post('{}', { 'content-type': 'text/plain' }), 415, 'INVALID_ARGUMENT', 'text');
  assertError(await post('{}', {}), 415, 'INVALID_ARGUMENT', 'no type');
  await stillWorks();
});

test('a 10 MB body gets 413, with or without content-length, and the connection stays usable', async () => {
  const headers = { 'content-type': 'application/json' };
  const large = JSON.stringify({ command: ['x'.repeat(10 << 20)] });
  const withLength = await client.call('POST', '/api/v1/tasks', { key, headers, body: large });
  assertError(withLength, 413, 'PAYLOAD_TOO_LARGE');
  assert.match(withLength.text, /8388608 bytes/);
  const raw = await rawConnection();
  raw.write(
    `${head('POST', '/api/v1/tasks')}content-type: application/json\r\ntransfer-encoding: chunked\r\n\r\n`,
  );
  const chunk = `10000\r\n${'x'.repeat(1 << 16)}\r\n`;
  for (let sent = 0; sent < 10 << 20; sent += 1 << 16) raw.write(chunk);
  raw.write('0\r\n\r\n');
  assert.match(await readFirstChunk(raw), /^HTTP\/1.1 413 .*PAYLOAD_TOO_LARGE/s);
  raw.write(`${head('GET', '/api/v1/status')}\r\n`);
  assert.match(await readFirstChunk(raw), /^HTTP\/1.1 200 /);
  raw.destroy();
  await stillWorks();
});

const badQueries: readonly [path: string, says: RegExp][] = [
  ['/api/v1/tasks?page=0', /the field page .* 1 or more/],
  ['/api/v1/tasks?page=-1', /1 or more/],
  ['/api/v1/tasks?page=x', /must be an integer/],
  ['/api/v1/tasks?page=1&page=2', /must be an integer/],
  ['/api/v1/tasks?page_size=101', /100 or less/],
  ['/api/v1/tasks?sort=up', /newest, oldest/],
  ['/api/v1/tasks?state=done', /not one of: pending/],
  ['/api/v1/tasks?since=yesterday', /not a valid time/],
  ['/api/v1/tasks?stat=queued', /did you mean state/],
  ['/api/v1/nodes?state=up', /online, suspect/],
  ['/api/v1/audit?page=1e99', /the field page/],
  ['/api/v1/tasks/abcdef/wait?timeout_ms=60001', /60000 \(1m\) or less/],
  ['/api/v1/tasks/abcdef/logs?tail_bytes=-1', /0 or more/],
  ['/api/v1/tasks/abcdef/logs?stream=all', /stdout, stderr, both/],
  ['/api/v1/blobs/..%2f..%2fetc', /lower-case hex/],
  [`/api/v1/blobs/${'A'.repeat(64)}`, /lower-case hex/],
];

test('the search for a misspelt field is bounded', async () => {
  const fields = Array.from({ length: 1000 }, (_, at) => [`a${at}`, 0]);
  const json = Object.fromEntries([...fields, ['comand', ['true']]]);
  const response = await client.call('POST', '/api/v1/tasks', { key, json });
  assertError(response, 400, 'INVALID_ARGUMENT');
  assert.match(response.text, /the field command is missing/);
});

test('a deeply nested body is rejected before it is parsed', async () => {
  const body = `{"command":${'['.repeat(50_000)}${']'.repeat(50_000)}}`;
  const headers = { 'content-type': 'application/json' };
  const response = await client.call('POST', '/api/v1/tasks', { key, body, headers });
  assertError(response, 400, 'INVALID_ARGUMENT');
  assert.match(response.text, /nested too deeply/);
});

test('the service names wpad and localhost are reserved', async () => {
  for (const name of ['wpad', 'localhost']) {
    const json = { name, spec: { command: ['x'] } };
    const response = await client.call('POST', '/api/v1/services', { key, json });
    assert.equal(response.status, 400, response.text);
    assert.match(response.text, new RegExp(`the name ${name} is reserved`));
  }
});

test('submitters cannot publish privileged ports', async () => {
  const deploy = (name: string, publish: number, apiKey: string) => {
    const spec = { command: ['x'], ports: { ssh: { publish } }, queue_if_unsatisfiable: true };
    return client.call('POST', '/api/v1/services', { key: apiKey, json: { name, spec } });
  };
  const submitter = await cluster.key('submitter');
  const rejected = await deploy('ssh', 22, submitter);
  assert.equal(rejected.status, 403, rejected.text);
  assert.equal((await deploy('ssh', 2222, submitter)).status, 200);
  const change = { ports: { ssh: { publish: 22 } } };
  const json = { change };
  const path = '/api/v1/services/ssh/update';
  assert.equal((await client.call('POST', path, { key: submitter, json })).status, 403);
  const admin = await cluster.key('admin');
  assert.equal((await deploy('web', 80, admin)).status, 200);
  // Once an admin has published the port, the owner can keep it in later updates.
  assert.equal((await client.call('POST', path, { key: admin, json })).status, 200);
  const other = { change: { ...change, command: ['y'] } };
  const updated = await client.call('POST', path, { key: submitter, json: other });
  assert.equal(updated.status, 200, updated.text);
});

test('invalid queries and paths are rejected with the reason', async () => {
  for (const [path, expected] of badQueries) {
    const response = await client.call('GET', path, { key });
    assertError(response, 400, 'INVALID_ARGUMENT', path);
    assert.match(response.text, expected, path);
  }
  for (const path of ['/api/v1/tasks/%zz', '/api/v1/tasks/%ff%fe', '/%']) {
    assertError(await client.call('GET', path, { key }), 400, 'INVALID_ARGUMENT', path);
  }
  assertError(
    await client.call('GET', `/api/v1/tasks/${'x'.repeat(4000)}`, { key }),
    400,
    'INVALID_ARGUMENT',
  );
  await stillWorks();
});

test('unknown, malformed and too short task IDs return 400 or 404', async () => {
  for (const id of [
    '0'.repeat(20),
    'short',
    '..',
    '%00',
    'a%00bcdefg',
    'x'.repeat(100),
    '%2e%2e%2f',
  ]) {
    const response = await client.call('GET', `/api/v1/tasks/${id}`, { key });
    assert.ok([400, 404].includes(response.status), `${id} ${response.text}`);
    assert.equal(response.json['status'], 'error');
  }
});

test('an unknown path returns 404, and a wrong method returns 405 with an Allow header', async () => {
  assertError(await client.call('GET', '/api/v1/nothing', { key }), 404, 'NOT_FOUND');
  assertError(await client.call('GET', '/api/v2/tasks', { key }), 404, 'NOT_FOUND');
  assertError(await client.call('GET', '/../../etc/passwd', { key }), 404, 'NOT_FOUND');
  const wrong = await client.call('PATCH', '/api/v1/tasks/abcdef', { key });
  assertError(wrong, 405, 'METHOD_NOT_ALLOWED');
  assert.equal(wrong.headers['allow'], 'GET, HEAD, DELETE');
  assertError(await client.call('DELETE', '/api/v1/tasks', { key }), 405, 'METHOD_NOT_ALLOWED');
  assertError(
    await client.call('POST', '/api/v1/tasks/abcdef/outputs/a', { key, json: {} }),
    405,
    'METHOD_NOT_ALLOWED',
  );
});

test('an uncommon HTTP method returns 405, not an internal error', async () => {
  const response = await client.call('QUERY', '/api/v1/tasks', { key });
  assertError(response, 405, 'METHOD_NOT_ALLOWED');
});

test('a string with an unpaired surrogate is rejected', async () => {
  const headers = { 'content-type': 'application/json' };
  const submit = (body: string) => client.call('POST', '/api/v1/tasks', { key, headers, body });
  const rejected = await submit('{"command":["true"],"name":"a\\ud83d"}');
  assertError(rejected, 400, 'INVALID_ARGUMENT');
  assert.match(rejected.text, /unpaired UTF-16 surrogate/);
  const whole = await submit(
    '{"command":["true"],"name":"a\\ud83d\\ude00","queue_if_unsatisfiable":true}',
  );
  assert.equal(whole.status, 201, whole.text);
});

/** Opens a TLS connection to which the test can write arbitrary bytes. */
async function rawConnection(): Promise<TLSSocket> {
  const socket = connect({
    port: cluster.apiServer.port,
    host: '127.0.0.1',
    rejectUnauthorized: false,
  });
  socket.on('error', () => undefined);
  await once(socket, 'secureConnect');
  return socket;
}

function head(method: string, path: string, apiKey = key): string {
  return `${method} ${path} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer ${apiKey}\r\n`;
}

async function readFirstChunk(socket: TLSSocket): Promise<string> {
  const [data] = (await once(socket, 'data')) as [Buffer];
  return data.toString();
}

/** Reads everything that the server sends until it closes the connection. */
async function readUntilClose(socket: TLSSocket): Promise<string> {
  const chunks: Buffer[] = [];
  socket.on('data', (part: Buffer) => chunks.push(part));
  await once(socket, 'close');
  return Buffer.concat(chunks).toString();
}

test('malformed HTTP gets an error response, and the connection is closed', async () => {
  const garbage = [
    'hello\r\n\r\n',
    'GET / HTTP/9.9\r\n\r\n',
    'GET / HTTP/1.1\r\nbad header\r\n\r\n',
    'GET / HTTP/1.1\r\nhost: x\r\na: b\r\n continued\r\n\r\n',
    'GET / HTTP/1.1\r\nhost: x\r\ncontent-length: -1\r\n\r\n',
    'GET / HTTP/1.1\r\nhost: x\r\nx: \u0000\r\n\r\n',
    'A'.repeat(70_000),
    '\u0016\u0003\u0001\u0000',
  ];
  for (const bytes of garbage) {
    const socket = await rawConnection();
    socket.write(bytes);
    const response = await readUntilClose(socket);
    assert.match(response, /^HTTP\/1.1 (400|431) /, JSON.stringify(bytes.slice(0, 40)));
    assert.match(response, /"error_code":"(INVALID_ARGUMENT|PAYLOAD_TOO_LARGE)"/);
  }
  await stillWorks();
});

test('oversized headers are rejected', async () => {
  const socket = await rawConnection();
  const bomb = Array.from({ length: 3000 }, (_, i) => `x-${i}: ${'y'.repeat(50)}\r\n`).join('');
  socket.write(head('GET', '/api/v1/status') + bomb);
  assert.match(await readUntilClose(socket), /^HTTP\/1.1 431 .*PAYLOAD_TOO_LARGE/s);
  await stillWorks();
});

test('requests with ambiguous framing (request smuggling) are rejected', async () => {
  const smuggled = 'GET /api/v1/keys HTTP/1.1\r\nhost: x\r\n\r\n';
  const both = 'content-length: 4\r\ntransfer-encoding: chunked\r\n';
  const variants = [
    `${both}\r\n0\r\n\r\n${smuggled}`,
    `content-length: 4\r\ncontent-length: 5\r\n\r\nabcd${smuggled}`,
    `content-length: 4, 4\r\n\r\nabcd${smuggled}`,
    `content-length: +4\r\n\r\nabcd${smuggled}`,
    `transfer-encoding: chunked, identity\r\n\r\n0\r\n\r\n${smuggled}`,
    `transfer-encoding: xchunked\r\n\r\n0\r\n\r\n${smuggled}`,
    `transfer-encoding : chunked\r\n\r\n0\r\n\r\n${smuggled}`,
    `transfer-encoding: chunked\r\n\r\n0x4\r\nabcd\r\n0\r\n\r\n${smuggled}`,
    `transfer-encoding: chunked\r\n\r\n4\nabcd\r\n0\r\n\r\n${smuggled}`,
    `transfer-encoding: chunked\r\n\r\n-1\r\nabcd\r\n0\r\n\r\n${smuggled}`,
    `transfer-encoding: chunked\r\n\r\nffffffffffffffff0\r\nabcd\r\n`,
  ];
  for (const variant of variants) {
    const socket = await rawConnection();
    socket.write(`${head('POST', '/api/v1/tasks')}content-type: application/json\r\n${variant}`);
    const response = await readUntilClose(socket);
    assert.match(response, /HTTP\/1.1 400 /, JSON.stringify(variant.slice(0, 60)));
    assert.doesNotMatch(
      response,
      /HTTP\/1.1 (200|201|401|403)/,
      JSON.stringify(variant.slice(0, 60)),
    );
  }
  await stillWorks();
});

test('a request without a Host header is rejected', async () => {
  const socket = await rawConnection();
  socket.write('GET /health HTTP/1.1\r\n\r\n');
  assert.match(await readFirstChunk(socket), /^HTTP\/1.1 400 .*no Host header/s);
  socket.destroy();
});

test('an unknown Expect header is ignored', async () => {
  const socket = await rawConnection();
  socket.write(`${head('GET', '/api/v1/status')}expect: tea\r\n\r\n`);
  assert.match(await readFirstChunk(socket), /^HTTP\/1.1 200 /);
  socket.destroy();
});

test('an unauthenticated request is rejected before its body is read', async () => {
  const socket = await rawConnection();
  socket.write(
    'POST /api/v1/tasks HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\ncontent-length: 1000000\r\n\r\n{',
  );
  assert.match(await readFirstChunk(socket), /^HTTP\/1.1 401 /);
  socket.destroy();
});

test('an internal error does not expose a stack trace', async () => {
  cluster.store.tasks = async () => {
    throw new TypeError('secret inner path /var/lib/x');
  };
  const response = await client.call('GET', '/api/v1/tasks', { key });
  // Deleting the override restores the prototype's method.
  Reflect.deleteProperty(cluster.store, 'tasks');
  assert.equal(response.status, 500);
  assert.equal(response.json['error_code'], 'INTERNAL');
  assert.doesNotMatch(response.text, /\.ts:|at async/);
  assert.ok(cluster.log.lines.some(({ message }) => message.includes('unexpectedly')));
  cluster.log.lines.length = 0;
  await stillWorks();
});

test('public routes limit the body to 64 KiB', async () => {
  const document = await client.call('GET', '/api/v1/openapi.json', { key });
  const { paths } = document.json as unknown as {
    paths: Record<string, { post?: { security?: readonly unknown[] } }>;
  };
  const open = Object.keys(paths).filter((path) => paths[path]?.post?.security?.length === 0);
  assert.ok(open.length >= 5, `only ${open.join(', ')}`);
  const headers = { 'content-type': 'application/json' };
  for (const path of open) {
    const response = await client.call('POST', path.replace('{id}', 'x'), {
      headers,
      body: JSON.stringify('x'.repeat(platformLimits.unauthenticatedRequestBytesMax)),
    });
    assertError(response, 413, 'PAYLOAD_TOO_LARGE', path);
    assert.match(response.text, /at most 65536 bytes/);
  }
});

test('an unknown path returns 404 without waiting for the body', async () => {
  const raw = await rawConnection();
  const type = 'content-type: application/json\r\ncontent-length: 1000000\r\n\r\n{';
  raw.write(`${head('POST', '/nothing')}${type}`);
  assert.match(await readFirstChunk(raw), /^HTTP\/1.1 404 /);
  raw.destroy();
});

test('only the client with too many incomplete bodies has a request aborted', async () => {
  const length = taskLimits.requestBytesMax;
  const type = `content-type: application/json\r\ncontent-length: ${length}\r\n\r\n{`;
  const other = (await rawConnection()).resume();
  const otherKey = await cluster.key('admin');
  other.write(`${head('POST', '/api/v1/tasks', otherKey)}${type}`);
  const greedy: TLSSocket[] = [];
  for (let started = 0; started * length <= platformLimits.inFlightRequestBytesMax; started++) {
    const raw = await rawConnection();
    raw.write(`${head('POST', '/api/v1/tasks')}${type}`);
    greedy.push(raw.resume());
  }
  await until('the oldest request is aborted', () => greedy.some(({ closed }) => closed));
  assert.ok(!other.closed);
  for (const raw of [other, ...greedy]) raw.destroy();
});

test('a query cannot override path parameters or include unknown fields', async () => {
  const calls = [
    ['GET', '/api/v1/executables/linux-x64?platform=x%2f..%2f..%2fstore.sqlite', 'platform'],
    ['DELETE', '/api/v1/keys/nobody?id=other', 'id'],
    ['GET', '/api/v1/nodes/nobody?id=a&id=b', 'id'],
    ['GET', '/api/v1/status?anything=1', 'anything'],
  ] as const;
  for (const [method, path, field] of calls) {
    const response = await client.call(method, path, { key });
    assertError(response, 400, 'INVALID_ARGUMENT', path);
    assert.match(response.text, new RegExp(`unknown field ${field}`), path);
  }
  await stillWorks();
});
