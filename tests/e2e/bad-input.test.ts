import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, describe, test } from 'node:test';
import type { SecureContextOptions, TLSSocket } from 'node:tls';
import { p256KeyPem, testAuthority } from '../../src/cluster/pki/testing/certificates.ts';
import { createCertificateRequest } from '../../src/cluster/pki/x509/certificate-request.ts';
import { Random } from '../../src/lib/testing/random.ts';
import { until } from '../support/until.ts';
import type { MusterNode } from './support/muster-node.ts';
import { useTestBed } from './support/test-bed.ts';
import { Tunnel } from './support/tunnel.ts';

const megabyte = 1 << 20;
const random = new Random(1);
const noise = Buffer.from(Array.from({ length: 1000 }, () => random.integer(0, 255)));

describe('a node among strangers and hostile members', () => {
  let controller: MusterNode;
  let daemonPid: number;
  /** The doors of the controller, as a machine that is no member reaches them. */
  let https: Tunnel;
  let link: Tunnel;
  /** What members show at the link. The first may come in, the second was removed. */
  let member: SecureContextOptions & { readonly nodeId: string };
  let outcast: SecureContextOptions;
  let key: string;

  useTestBed(async (bed) => {
    const [first, worker, removed] = await bed.cluster(['controller', 'worker', 'removed']);
    controller = first;
    daemonPid = await controller.pid();
    key = (
      await controller
        .client()
        .then((client) => client.request('POST /keys', { name: 'attacker', role: 'operator' }))
    ).key;
    member = await credentialsOf(worker);
    outcast = await credentialsOf(removed);
    await worker.powerOff();
    await removed.powerOff();
    await controller.expect('nodes', 'remove', 'removed', '--yes');
    const stranger = await bed.machine('stranger');
    const address = bed.lan.addressOf(controller.machine);
    https = await Tunnel.open(stranger, address, 7443);
    link = await Tunnel.open(stranger, address, 7947);
  });

  afterEach(async () => {
    assert.equal(await controller.pid(), daemonPid, 'the daemon has survived');
    const ended = await controller.muster(['run', '--', 'echo', 'still here']);
    assert.deepEqual([ended.exitCode, ended.stdout], [0, 'still here\n'], ended.stderr);
  });

  /** Sends bytes to the HTTPS door; resolves with its answer, which ends with a JSON object. */
  const request = async (...parts: readonly (string | Buffer)[]): Promise<string> => {
    const socket = await https.connect();
    for (const part of parts) socket.write(part);
    let answer = '';
    for await (const chunk of socket.setEncoding('utf8')) {
      answer += chunk;
      if (/\r\n\r\n\{.*\}$/s.test(answer)) break;
    }
    socket.destroy();
    return answer;
  };
  const post = (headers: string, ...body: readonly (string | Buffer)[]) =>
    request(
      `POST /api/v1/tasks HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n${headers}\r\n`,
      ...body,
    );
  /** A connection to the link with this certificate, and the messages that come back. */
  const dialLink = async (credentials: SecureContextOptions = {}) => {
    const socket = await link.connect(credentials);
    const received: string[] = [];
    socket.setEncoding('utf8').on('data', (chunk: string) => received.push(chunk));
    return { socket, messages: () => received.join('').split('\n').filter(Boolean) };
  };
  const untilHungUp = (socket: TLSSocket) => until('it hangs up', () => socket.destroyed);

  test('refuses bodies of 10 MB, from strangers and from members', async () => {
    const body = Buffer.alloc(10 * megabyte, 'x');
    const length = `Content-Length: ${body.length}\r\n`;
    assert.match(await post(`Authorization: Bearer ${key}\r\n${length}`, body), /^HTTP\/1.1 413 /);
    assert.match(await post(length, body), /^HTTP\/1.1 401 /);
  });

  test('answers others while hundreds of connections dawdle, and cuts those', async () => {
    const slow = await Promise.all(
      Array.from({ length: 300 }, async (_, number) => {
        const socket = (await https.connect()).resume();
        const body = `Content-Type: application/json\r\nAuthorization: Bearer ${key}\r\nContent-Length: 9\r\n\r\n{`;
        socket.write(`POST /api/v1/tasks HTTP/1.1\r\nHost: x\r\n${number % 2 ? 'X-Slow: ' : body}`);
        return socket;
      }),
    );
    const silent = await dialLink(member);
    const ended = await controller.muster(['run', '--', 'echo', 'meanwhile']);
    assert.equal(ended.stdout, 'meanwhile\n', ended.stderr);
    await until('those that never finish a head are cut off', () =>
      slow.every((socket, number) => socket.destroyed || number % 2 === 0),
    );
    for (const socket of slow) socket.destroy();
    // It never said who it is.
    await untilHungUp(silent.socket);
  });

  test('answers what is no HTTP, and paths that climb, with an error', async () => {
    const key2 = `Authorization: Bearer ${key}\r\n`;
    for (const [head, status] of [
      ['GET / HTTP/9.9\r\n\r\n', /^HTTP\/1.1 (400|505) /],
      ['\0\x01\x02\x03 garbage\r\n\r\n', /^HTTP\/1.1 400 /],
      ['PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', /^HTTP\/1.1 400 /],
      [`GET / HTTP/1.1\r\nX: ${'y'.repeat(100_000)}\r\n\r\n`, /^HTTP\/1.1 431 /],
      [
        `GET /api/v1/tasks/../../../etc/passwd HTTP/1.1\r\nHost: x\r\n${key2}\r\n`,
        /^HTTP\/1.1 40[04] /,
      ],
      [
        `GET /api/v1/tasks/%2e%2e%2f%2e%2e%2fetc HTTP/1.1\r\nHost: x\r\n${key2}\r\n`,
        /^HTTP\/1.1 40[04] /,
      ],
      [`GET /api/v1/tasks/%00 HTTP/1.1\r\nHost: x\r\n${key2}\r\n`, /^HTTP\/1.1 40[04] /],
      [`GET /%ff%fe HTTP/1.1\r\nHost: x\r\n${key2}\r\n`, /^HTTP\/1.1 40[04] /],
    ] as const) {
      const answer = await request(head);
      assert.match(answer, status, head.slice(0, 60));
      assert.match(answer, /"error_code":"[A-Z_]+"/, head.slice(0, 60));
    }
  });

  test('refuses every hostile JSON body and says what is wrong with it', async () => {
    const nested = `${'['.repeat(100_000)}${']'.repeat(100_000)}`;
    for (const body of [
      '',
      '{',
      'null',
      '[]',
      '"text"',
      '{"command":"true"}',
      '{"command":[]}',
      '{"command":["a\\u0000b"]}',
      '{"command":["true"],"surprise":1}',
      '{"__proto__":{"command":["true"]}}',
      '{"constructor":{"prototype":{"x":1}},"command":["true"]}',
      '{"command":["true"],"timeout_ms":-1}',
      '{"command":["true"],"timeout_ms":1e400}',
      '{"command":["true"],"outputs":["../../etc/passwd"]}',
      '{"command":["true"],"inputs":[{"path":"/etc/x","sha256":"x","size_bytes":1}]}',
      '{"command":["true"],"env":{"A=B":"1"}}',
      `{"command":["true"],"name":"${'x'.repeat(1000)}"}`,
      `{"command":["${'x'.repeat(megabyte)}"]}`,
      nested,
      noise.toString('latin1'),
    ]) {
      const bytes = Buffer.from(body);
      const length = `Authorization: Bearer ${key}\r\nContent-Length: ${bytes.length}\r\n`;
      const answer = await post(length, bytes);
      assert.match(answer, /^HTTP\/1.1 4\d\d /, body.slice(0, 80));
      assert.match(answer, /"error_code":"[A-Z_]+","message":".{6,}/, body.slice(0, 80));
    }
  });

  test('lets nobody through the link without a certificate of the cluster', async () => {
    const garbage = await link.connect().catch(() => undefined);
    if (garbage) {
      garbage.write(noise);
      await untilHungUp(garbage);
    }
    const foreign = await forged(member.nodeId);
    for (const credentials of [undefined, foreign, outcast]) {
      const { socket, messages } = await dialLink(credentials);
      socket.write('{}\n');
      await untilHungUp(socket);
      assert.deepEqual(messages(), []);
    }
    await until('it is logged', () => controller.log().includes('a link was refused'));
  });

  test('answers bad lines of a member with an error, and goes on listening', async () => {
    const { socket, messages } = await dialLink(member);
    const lines = [
      'this is no JSON',
      '[]',
      'null',
      '{"message_type":"surprise"}',
      '{"message_type":"__proto__"}',
      '{"message_type":"heartbeat","data":{}}',
      JSON.stringify({
        ...envelope(member.nodeId),
        message_type: 'task_result',
        data: { task_id: 1 },
      }),
      JSON.stringify({ ...envelope('f'.repeat(32)), message_type: 'heartbeat', data: {} }),
    ];
    for (const line of lines) socket.write(`${line}\n`);
    await until('every line is answered', () => messages().length === lines.length);
    for (const message of messages()) assert.equal(JSON.parse(message).message_type, 'error');
    assert.ok(!socket.destroyed);
    socket.destroy();
  });

  test('cuts off a member that sends a line of more than 1 MiB', async () => {
    const { socket, messages } = await dialLink(member);
    socket.write(Buffer.alloc(megabyte + 1, 'x'));
    await untilHungUp(socket);
    assert.match(messages().at(-1) ?? '', /longer than 1048576 bytes/);
  });
});

describe('the command line with hostile words', () => {
  let node: MusterNode;
  let directory: string;

  useTestBed(async (bed) => {
    directory = bed.directory;
    [node] = await bed.cluster(['node']);
  });

  test('refuses every flag whose value makes no sense, before anything is submitted', async () => {
    for (const flags of [
      ['--cpus', '-1'],
      ['--cpus', 'NaN'],
      ['--memory', '1zb'],
      ['--timeout', '-5s'],
      ['--timeout', '1e99'],
      ['--retries', '1.5'],
      ['--env', 'A B=1'],
      ['--env', '=x'],
      ['--output', '../../etc'],
      ['--output', '/etc/passwd'],
      ['--input', '/etc/hostname:../x'],
      ['--name', 'x'.repeat(1000)],
      ['--isolation', 'perfect'],
      ['--on-disconnect', 'panic'],
      ['--platform', '$(id)'],
      ['--surprise'],
    ]) {
      const { exitCode, stderr } = await node.muster(['run', ...flags, '--', 'true']);
      assert.equal(exitCode, 2, `${flags.join(' ')}: ${stderr}`);
      assert.match(stderr, /^ERROR: .{6,}\nCode: INVALID_ARGUMENT\n/, flags.join(' '));
    }
    assert.equal(await node.expect('tasks', 'list', '--quiet'), '');
  });

  test('passes shell metacharacters on as they are', async () => {
    const trap = join(directory, 'trap');
    const words = ['$(touch trap)', '`id`', '; exit 3', '"\'\\', '--help', '*', 'ü\n\t'];
    const name = `$(touch ${trap}); 'x' "y" \\`;
    const args = ['--name', name, '--env', `A=$(touch ${trap})`, '--', 'printf', '%s|', ...words];
    const ran = await node.muster(['run', ...args]);
    assert.deepEqual([ran.exitCode, ran.stdout], [0, words.map((word) => `${word}|`).join('')]);
    assert.ok(!existsSync(trap));
    const [task] = await node.json<{ name: string }[]>('tasks', 'list');
    assert.equal(task?.name, name);
  });

  test('shows no control characters of others to a terminal', async () => {
    const escape = '\x1b[31mred\x1b]0;title\x07';
    await node.expect('run', '--name', escape, '--', 'true');
    const table = await node.expect('tasks', 'list');
    assert.match(table, /^[\P{Cc}\n]*$/u);
  });

  test('names the line of muster.toml that is wrong', async () => {
    await node.down();
    await writeFile(join(node.home, 'muster.toml'), 'cluster = "home"\n[ports]\nhttps = "many"\n');
    const { exitCode, stderr } = await node.muster(['up', '--detach']);
    assert.equal(exitCode, 3);
    assert.match(stderr, /INVALID_CONFIG/);
    assert.match(stderr, /line 3/);
    await writeFile(join(node.home, 'muster.toml'), '');
    await node.up();
    assert.equal(await node.expect('run', '--', 'echo', 'well'), 'well\n');
  });
});

/** The certificate and the key of a node, as a thief has them. */
async function credentialsOf(node: MusterNode) {
  const read = (file: string) => readFile(join(node.home, 'identity', file), 'utf8');
  const membership = JSON.parse(await read('membership.json'));
  return {
    nodeId: String(membership.node.id),
    key: await read('tls.key'),
    cert: String(membership.certificate_pem),
  };
}

/** A certificate for the same node, made by the CA of another cluster. */
async function forged(nodeId: string): Promise<SecureContextOptions> {
  const { authority } = await testAuthority();
  const key = p256KeyPem();
  const { pem } = await createCertificateRequest(key);
  const issued = await authority.issue(pem, { nodeId, name: 'worker', addresses: [] });
  return { key, cert: issued.pem };
}

function envelope(sender: string) {
  return {
    sender_id: sender,
    target_id: 'f'.repeat(32),
    message_id: 'x-1',
    timestamp: new Date().toISOString(),
  };
}
