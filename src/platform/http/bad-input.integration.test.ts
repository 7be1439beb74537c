import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { connect, type TLSSocket } from 'node:tls';
import { until } from '../../../tests/support/until.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { limits } from '../../lib/limits.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');

async function stillWorks(): Promise<void> {
  assert.equal((await client.call('GET', '/api/v1/status', { key })).status, 200);
  assert.deepEqual(
    cluster.log.lines.filter(({ message }) => message.includes('unexpectedly')),
    [],
  );
}

/** Everything that an error must have. */
function assertError(
  answer: { status: number; json: Record<string, unknown> },
  status: number,
  code: string,
  label = '',
): void {
  const { json } = answer;
  assert.equal(answer.status, status, `${label} ${JSON.stringify(json)}`);
  assert.equal(json['status'], 'error', label);
  assert.equal(json['error_code'], code, label);
  assert.ok(String(json['message']).length > 5, label);
  assert.ok('details' in json && 'suggestion' in json && 'request_id' in json, label);
}

const command = ['true'];
const input = { path: 'a', sha256: 'a'.repeat(64), size_bytes: 1 };

/** Bad fields of a task, and what the error must say. */
const badSpecs: readonly [what: string, spec: unknown, says: RegExp][] = [
  ['no object', [], /the body is not valid.*it must be an object/],
  ['nothing', null, /the body is not valid/],
  ['no command', {}, /the field command is missing/],
  ['empty command', { command: [] }, /a command is required/],
  ['a number as command', { command: 'true' }, /the field command .* must be an array/],
  ['a number as argument', { command: ['echo', 1] }, /command\/1 .* must be a string; it is 1/],
  ['NUL in an argument', { command: ['a\u0000b'] }, /command\/0 .* NUL/],
  ['empty program', { command: [''] }, /command\/0 .* name is empty/],
  [
    'too long an argument',
    { command: ['x'.repeat(limits.argumentBytesMax + 1)] },
    /at most 131072/,
  ],
  ['unknown field', { command, comand: 1 }, /there is no field comand.*did you mean command\?/],
  ['nested unknown field', { command, resources: { cpu: 1 } }, /resources\/cpu.*did you mean cpus/],
  ['text as number', { command, resources: { cpus: '2' } }, /must be a number; it is \\"2\\"/],
  ['negative number', { command, resources: { cpus: -1 } }, /must be more than 0; it is -1/],
  ['huge number', { command, timeout_ms: 1e300 }, /timeout_ms/],
  ['fraction', { command, max_retries: 1.5 }, /must be an integer/],
  ['unknown word', { command, priority: 'asap' }, /must be one of: low, normal, high, urgent/],
  ['unknown driver', { command, driver: 'docker' }, /must be one of: exec/],
  ['bad variable name', { command, env: { 'A B': 'x' } }, /not a valid environment variable name/],
  [
    'a variable __proto__',
    JSON.parse('{"command":["a"],"env":{"__proto__":"x"}}'),
    /not a valid environment variable name/,
  ],
  ['NUL in a variable', { command, env: { A: '\u0000' } }, /env\/A .* NUL/],
  ['number as variable', { command, env: { A: 1 } }, /env\/A .* must be a string/],
  ['path upwards as output', { command, outputs: ['../../etc'] }, /inside the work directory/],
  ['hidden path upwards', { command, outputs: ['a/../../b'] }, /inside the work directory/],
  [
    'path upwards after a line break',
    { command, outputs: ['a\n/../../b'] },
    /inside the work directory/,
  ],
  ['absolute path as output', { command, outputs: ['/etc/passwd'] }, /inside the work directory/],
  ['backslash in a path', { command, outputs: ['..\\etc'] }, /inside the work directory/],
  [
    'path upwards as input',
    { command, inputs: [{ ...input, path: '..' }] },
    /inside the work directory/,
  ],
  ['bad hash', { command, inputs: [{ ...input, sha256: '../../x' }] }, /lower-case hex/],
  ['input twice', { command, inputs: [input, input] }, /listed twice/],
  ['input not uploaded', { command, inputs: [input] }, /no file with the hash/],
  ['bad node', { command, requirements: { node: '' } }, /must not be empty/],
  ['bad tag', { command, requirements: { tags: ['a b'] } }, /letters, digits/],
  ['a task type of old', { command, task_type: 'python_eval' }, /did you mean command, e\.g\./],
  ['a task type alone', { task_type: 'echo', payload: {} }, /no field task_type.*mean command, e/],
  ['its command misspelt', { comand: ['ls'] }, /there is no field comand.*did you mean command\?/],
  [
    'a volume that is a cache',
    { command, volumes: { _x: '/x' } },
    /name .*_x.* in volumes.* begin with a letter/,
  ],
  [
    'a mount without a root',
    { command, mounts: { rel: '/x' } },
    /name .*rel.* in mounts.* absolute path/,
  ],
  ['a mount over the system', { command, mounts: { '/x': '/etc' } }, /reserved system path/],
  ['a cache elsewhere', { command, caches: ['../x'] }, /must begin with a letter or digit/],
  ['too long a name', { command, name: 'x'.repeat(129) }, /at most 128 characters/],
  [
    'replace_after with wait',
    { command, on_disconnect: 'wait', replace_after_ms: 5000 },
    /reschedule/,
  ],
];

for (const [what, spec, says] of badSpecs) {
  test(`a task with ${what} is refused with the field and what is allowed`, async () => {
    const answer = await client.call('POST', '/api/v1/tasks', { key, json: spec });
    const isTooLarge = answer.status === 413;
    assertError(
      answer,
      isTooLarge ? 413 : 400,
      isTooLarge ? 'PAYLOAD_TOO_LARGE' : 'INVALID_ARGUMENT',
      what,
    );
    assert.match(answer.text, says);
    await stillWorks();
  });
}

test('shell metacharacters in a name are nothing special', async () => {
  const json = {
    command: ['echo', '$(rm -rf /)', '`id`; |'],
    name: '$(id); `x` | & <b>"\'',
    queue_if_unsatisfiable: true,
  };
  const answer = await client.call('POST', '/api/v1/tasks', { key, json });
  assert.equal(answer.status, 201);
  assert.equal((answer.json.data as { name: string }).name, json.name);
});

test('a fault in a batch says which task it is, and none is submitted', async () => {
  const good = { command, queue_if_unsatisfiable: true };
  const earlier = await client.call('GET', '/api/v1/tasks?page_size=1', { key });
  const faults = [{ command: [1] }, { command, env: { '1': '' } }];
  for (const bad of faults) {
    const answer = await client.call('POST', '/api/v1/tasks/batch', {
      key,
      json: { tasks: [good, bad] },
    });
    assertError(answer, 400, 'INVALID_ARGUMENT');
    assert.match(answer.text, /tasks\/1\//);
  }
  const many = Array.from({ length: limits.batchTasksMax + 1 }, () => good);
  const tooMany = await client.call('POST', '/api/v1/tasks/batch', { key, json: { tasks: many } });
  assertError(tooMany, 400, 'INVALID_ARGUMENT');
  assert.match(tooMany.text, /at most 1000 items/);
  const later = await client.call('GET', '/api/v1/tasks?page_size=1', { key });
  assert.deepEqual(later.json['pagination'], earlier.json['pagination']);
});

test('a task too large for the link is refused', async () => {
  const json = { command: ['echo', ...Array<string>(5).fill('x'.repeat(limits.argumentBytesMax))] };
  assertError(await client.call('POST', '/api/v1/tasks', { key, json }), 413, 'PAYLOAD_TOO_LARGE');
});

test('bodies of every wrong kind are refused', async () => {
  const post = (body: string | Buffer, headers: Record<string, string>) =>
    client.call('POST', '/api/v1/tasks', { key, body, headers });
  const json = { 'content-type': 'application/json' };
  assertError(await post('{"command": [', json), 400, 'INVALID_ARGUMENT', 'cut JSON');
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

test('a body of 10 MB is refused with an answer, with and without a length, and the connection lives', async () => {
  const headers = { 'content-type': 'application/json' };
  const large = JSON.stringify({ command: ['x'.repeat(10 << 20)] });
  const told = await client.call('POST', '/api/v1/tasks', { key, headers, body: large });
  assertError(told, 413, 'PAYLOAD_TOO_LARGE');
  assert.match(told.text, /8388608 bytes/);
  const raw = await rawConnection();
  raw.write(
    `${head('POST', '/api/v1/tasks')}content-type: application/json\r\ntransfer-encoding: chunked\r\n\r\n`,
  );
  const chunk = `10000\r\n${'x'.repeat(1 << 16)}\r\n`;
  for (let sent = 0; sent < 10 << 20; sent += 1 << 16) raw.write(chunk);
  raw.write('0\r\n\r\n');
  assert.match(await firstAnswer(raw), /^HTTP\/1.1 413 .*PAYLOAD_TOO_LARGE/s);
  raw.write(`${head('GET', '/api/v1/status')}\r\n`);
  assert.match(await firstAnswer(raw), /^HTTP\/1.1 200 /);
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

test('of fields without end, nobody looks for the one that was meant', async () => {
  const fields = Array.from({ length: 1000 }, (_, at) => [`a${at}`, 0]);
  const json = Object.fromEntries([...fields, ['comand', ['true']]]);
  const answer = await client.call('POST', '/api/v1/tasks', { key, json });
  assertError(answer, 400, 'INVALID_ARGUMENT');
  assert.match(answer.text, /the field command is missing/);
});

test('a body that is nested without end is refused before it is read', async () => {
  const body = `{"command":${'['.repeat(50_000)}${']'.repeat(50_000)}}`;
  const headers = { 'content-type': 'application/json' };
  const answer = await client.call('POST', '/api/v1/tasks', { key, body, headers });
  assertError(answer, 400, 'INVALID_ARGUMENT');
  assert.match(answer.text, /nested too deeply/);
});

test('no service has a name that machines look for by themselves, or call themselves', async () => {
  for (const name of ['wpad', 'localhost']) {
    const json = { name, spec: { command: ['x'] } };
    const answer = await client.call('POST', '/api/v1/services', { key, json });
    assert.equal(answer.status, 400, answer.text);
    assert.match(answer.text, new RegExp(`the name ${name} is reserved`));
  }
});

test('ports of the system are published by nobody who only submits work', async () => {
  const deploy = (name: string, publish: number, by: string) => {
    const spec = { command: ['x'], ports: { ssh: { publish } }, queue_if_unsatisfiable: true };
    return client.call('POST', '/api/v1/services', { key: by, json: { name, spec } });
  };
  const submitter = await cluster.key('submitter');
  const refused = await deploy('ssh', 22, submitter);
  assert.equal(refused.status, 403, refused.text);
  assert.equal((await deploy('ssh', 2222, submitter)).status, 200);
  const change = { ports: { ssh: { publish: 22 } } };
  const json = { change };
  const path = '/api/v1/services/ssh/update';
  assert.equal((await client.call('POST', path, { key: submitter, json })).status, 403);
  const operator = await cluster.key('operator');
  assert.equal((await deploy('web', 80, operator)).status, 200);
  // What somebody who may has published there, its owner may go on with.
  assert.equal((await client.call('POST', path, { key: operator, json })).status, 200);
  const other = { change: { ...change, command: ['y'] } };
  const went = await client.call('POST', path, { key: submitter, json: other });
  assert.equal(went.status, 200, went.text);
});

test('bad queries and paths are refused and say why', async () => {
  for (const [path, says] of badQueries) {
    const answer = await client.call('GET', path, { key });
    assertError(answer, 400, 'INVALID_ARGUMENT', path);
    assert.match(answer.text, says, path);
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

test('unknown tasks, ids that are none, and prefixes that are too short are not found', async () => {
  for (const id of [
    '0'.repeat(20),
    'short',
    '..',
    '%00',
    'a%00bcdefg',
    'x'.repeat(100),
    '%2e%2e%2f',
  ]) {
    const answer = await client.call('GET', `/api/v1/tasks/${id}`, { key });
    assert.ok([400, 404].includes(answer.status), `${id} ${answer.text}`);
    assert.equal(answer.json['status'], 'error');
  }
});

test('an unknown path is 404 and a wrong method 405, with the right ones', async () => {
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

test('a method that HTTP knows and nobody uses is the client’s fault, not a defect', async () => {
  const answer = await client.call('QUERY', '/api/v1/tasks', { key });
  assertError(answer, 405, 'METHOD_NOT_ALLOWED');
});

test('a text that ends within a character is refused: others could not read it', async () => {
  const headers = { 'content-type': 'application/json' };
  const submit = (body: string) => client.call('POST', '/api/v1/tasks', { key, headers, body });
  const refused = await submit('{"command":["true"],"name":"a\\ud83d"}');
  assertError(refused, 400, 'INVALID_ARGUMENT');
  assert.match(refused.text, /within a character/);
  const whole = await submit(
    '{"command":["true"],"name":"a\\ud83d\\ude00","queue_if_unsatisfiable":true}',
  );
  assert.equal(whole.status, 201, whole.text);
});

/** A TLS connection on which the test writes what it likes. */
async function rawConnection(): Promise<TLSSocket> {
  const socket = connect({ port: cluster.door.port, host: '127.0.0.1', rejectUnauthorized: false });
  socket.on('error', () => undefined);
  await once(socket, 'secureConnect');
  return socket;
}

function head(method: string, path: string, by = key): string {
  return `${method} ${path} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer ${by}\r\n`;
}

async function firstAnswer(socket: TLSSocket): Promise<string> {
  const [data] = (await once(socket, 'data')) as [Buffer];
  return data.toString();
}

/** Everything the server says until it closes the connection. */
async function wholeAnswer(socket: TLSSocket): Promise<string> {
  const pieces: Buffer[] = [];
  socket.on('data', (piece: Buffer) => pieces.push(piece));
  await once(socket, 'close');
  return Buffer.concat(pieces).toString();
}

test('what is no HTTP is answered with an error and the connection closed', async () => {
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
    const answer = await wholeAnswer(socket);
    assert.match(answer, /^HTTP\/1.1 (400|431) /, JSON.stringify(bytes.slice(0, 40)));
    assert.match(answer, /"error_code":"(INVALID_ARGUMENT|PAYLOAD_TOO_LARGE)"/);
  }
  await stillWorks();
});

test('headers without end and a header bomb are refused', async () => {
  const socket = await rawConnection();
  const bomb = Array.from({ length: 3000 }, (_, i) => `x-${i}: ${'y'.repeat(50)}\r\n`).join('');
  socket.write(head('GET', '/api/v1/status') + bomb);
  assert.match(await wholeAnswer(socket), /^HTTP\/1.1 431 .*PAYLOAD_TOO_LARGE/s);
  await stillWorks();
});

test('requests that two parsers would cut differently are refused', async () => {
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
    const answer = await wholeAnswer(socket);
    assert.match(answer, /HTTP\/1.1 400 /, JSON.stringify(variant.slice(0, 60)));
    assert.doesNotMatch(
      answer,
      /HTTP\/1.1 (200|201|401|403)/,
      JSON.stringify(variant.slice(0, 60)),
    );
  }
  await stillWorks();
});

test('a request without Host is refused', async () => {
  const socket = await rawConnection();
  socket.write('GET /health HTTP/1.1\r\n\r\n');
  assert.match(await firstAnswer(socket), /^HTTP\/1.1 400 .*no Host header/s);
  socket.destroy();
});

test('an unknown expectation is an ordinary request', async () => {
  const socket = await rawConnection();
  socket.write(`${head('GET', '/api/v1/status')}expect: tea\r\n\r\n`);
  assert.match(await firstAnswer(socket), /^HTTP\/1.1 200 /);
  socket.destroy();
});

test('a stranger is refused before the body is read', async () => {
  const socket = await rawConnection();
  socket.write(
    'POST /api/v1/tasks HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\ncontent-length: 1000000\r\n\r\n{',
  );
  assert.match(await firstAnswer(socket), /^HTTP\/1.1 401 /);
  socket.destroy();
});

test('nothing of the inside is shown when something breaks', async () => {
  cluster.store.tasks = async () => {
    throw new TypeError('secret inner path /var/lib/x');
  };
  const answer = await client.call('GET', '/api/v1/tasks', { key });
  // The prototype's own method is behind it.
  Reflect.deleteProperty(cluster.store, 'tasks');
  assert.equal(answer.status, 500);
  assert.equal(answer.json['error_code'], 'INTERNAL');
  assert.doesNotMatch(answer.text, /\.ts:|at async/);
  assert.ok(cluster.log.lines.some(({ message }) => message.includes('unexpectedly')));
  cluster.log.lines.length = 0;
  await stillWorks();
});

test('strangers have no more than 64 KiB read, wherever anybody may call', async () => {
  const document = await client.call('GET', '/api/v1/openapi.json', { key });
  const { paths } = document.json as unknown as {
    paths: Record<string, { post?: { security?: readonly unknown[] } }>;
  };
  const open = Object.keys(paths).filter((path) => paths[path]?.post?.security?.length === 0);
  assert.ok(open.length >= 5, `only ${open.join(', ')}`);
  const headers = { 'content-type': 'application/json' };
  for (const path of open) {
    const answer = await client.call('POST', path.replace('{id}', 'x'), {
      headers,
      body: JSON.stringify('x'.repeat(limits.strangersRequestBytesMax)),
    });
    assertError(answer, 413, 'PAYLOAD_TOO_LARGE', path);
    assert.match(answer.text, /at most 65536 bytes/);
  }
});

test('where there is nothing, no body is waited for', async () => {
  const raw = await rawConnection();
  const type = 'content-type: application/json\r\ncontent-length: 1000000\r\n\r\n{';
  raw.write(`${head('POST', '/nothing')}${type}`);
  assert.match(await firstAnswer(raw), /^HTTP\/1.1 404 /);
  raw.destroy();
});

test('who begins bodies without end loses the first of them, and nobody else does', async () => {
  const length = limits.requestBytesMax;
  const type = `content-type: application/json\r\ncontent-length: ${length}\r\n\r\n{`;
  const other = (await rawConnection()).resume();
  const otherKey = await cluster.key('operator');
  other.write(`${head('POST', '/api/v1/tasks', otherKey)}${type}`);
  const greedy: TLSSocket[] = [];
  for (let begun = 0; begun * length <= limits.requestBytesUnderWayMax; begun++) {
    const raw = await rawConnection();
    raw.write(`${head('POST', '/api/v1/tasks')}${type}`);
    greedy.push(raw.resume());
  }
  await until('the first is cut off', () => greedy.some(({ closed }) => closed));
  assert.ok(!other.closed);
  for (const raw of [other, ...greedy]) raw.destroy();
});

test('a query says nothing of what stands in the path, and nothing that its verb does not take', async () => {
  const calls = [
    ['GET', '/api/v1/executables/linux-x64?platform=x%2f..%2f..%2fstore.sqlite', 'platform'],
    ['DELETE', '/api/v1/keys/nobody?id=somebody', 'id'],
    ['GET', '/api/v1/nodes/nobody?id=a&id=b', 'id'],
    ['GET', '/api/v1/status?anything=1', 'anything'],
  ] as const;
  for (const [method, path, field] of calls) {
    const answer = await client.call(method, path, { key });
    assertError(answer, 400, 'INVALID_ARGUMENT', path);
    assert.match(answer.text, new RegExp(`there is no field ${field}`), path);
  }
  await stillWorks();
});
