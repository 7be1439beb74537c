/**
 * End-to-end tests of malformed and hostile input to the HTTPS API, the control link and the CLI.
 */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, describe, test } from 'node:test';
import type { SecureContextOptions, TLSSocket } from 'node:tls';
import {
  p256KeyPem,
  testAuthority,
} from '../../../src/cluster/membership/pki/testing/certificates.ts';
import { createCertificateRequest } from '../../../src/cluster/membership/pki/x509/certificate-request.ts';
import { Random } from '../../../src/lib/testing/random.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';
import { Tunnel } from '../support/tunnel.ts';

const megabyte = 1 << 20;
const random = new Random(1);
const noise = Buffer.from(Array.from({ length: 1000 }, () => random.integer(0, 255)));

describe('a node under attack from unauthenticated clients and hostile members', () => {
  let controller: MusterNode;
  let daemonPid: number;
  /** Tunnels to the controller's listeners from a machine outside the cluster. */
  let https: Tunnel;
  let link: Tunnel;
  /**
   * Client certificates for the control link: one of a current member and one of a removed node.
   */
  let member: SecureContextOptions & { readonly nodeId: string };
  let removedMember: SecureContextOptions;
  let key: string;

  useTestBed(async (bed) => {
    const [first, worker, removed] = await bed.cluster(['controller', 'worker', 'removed']);
    controller = first;
    daemonPid = await controller.pid();
    key = (
      await controller
        .client()
        .then((client) => client.request('POST /keys', { name: 'attacker', role: 'submitter' }))
    ).key;
    member = worker.tlsCredentials();
    removedMember = removed.tlsCredentials();
    await worker.powerOff();
    await removed.powerOff();
    await controller.expect('nodes', 'remove', 'removed', '--yes');
    const outsider = await bed.machine('outsider');
    const address = bed.lan.addressOf(controller.machine);
    https = await Tunnel.open(outsider, address, 7443);
    link = await Tunnel.open(outsider, address, 7947);
  });

  afterEach(async () => {
    assert.equal(await controller.pid(), daemonPid, 'the daemon has not restarted');
    const ended = await controller.muster(['run', '--', 'echo', 'still here']);
    assert.deepEqual([ended.exitCode, ended.stdout], [0, 'still here\n'], ended.stderr);
  });

  /** Sends raw bytes to the HTTPS port and returns the response, which ends with a JSON object. */
  const request = async (...chunks: readonly (string | Buffer)[]): Promise<string> => {
    const socket = await https.connect();
    for (const part of chunks) socket.write(part);
    let response = '';
    for await (const chunk of socket.setEncoding('utf8')) {
      response += chunk;
      if (/\r\n\r\n\{.*\}$/s.test(response)) break;
    }
    socket.destroy();
    return response;
  };
  const post = (headers: string, ...body: readonly (string | Buffer)[]) =>
    request(
      `POST /api/v1/tasks HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n${headers}\r\n`,
      ...body,
    );
  /** Connects to the control link with the given certificate and collects the messages received. */
  const dialLink = async (credentials: SecureContextOptions = {}) => {
    const socket = await link.connect(credentials);
    const received: string[] = [];
    socket.setEncoding('utf8').on('data', (chunk: string) => received.push(chunk));
    return { socket, messages: () => received.join('').split('\n').filter(Boolean) };
  };
  const untilClosed = (socket: TLSSocket) =>
    until('the server closes the connection', () => socket.destroyed);

  test('rejects 10 MB bodies from authenticated and unauthenticated clients', async () => {
    const body = Buffer.alloc(10 * megabyte, 'x');
    const length = `Content-Length: ${body.length}\r\n`;
    assert.match(await post(`Authorization: Bearer ${key}\r\n${length}`, body), /^HTTP\/1.1 413 /);
    assert.match(await post(length, body), /^HTTP\/1.1 401 /);
  });

  test('stays responsive with hundreds of slow connections, and times them out', async () => {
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
    await until('connections with incomplete headers are closed', () =>
      slow.every((socket, number) => socket.destroyed || number % 2 === 0),
    );
    for (const socket of slow) socket.destroy();
    // This connection never identified itself.
    await untilClosed(silent.socket);
  });

  test('returns an error for malformed HTTP and for path traversal', async () => {
    const authHeader = `Authorization: Bearer ${key}\r\n`;
    for (const [head, status] of [
      ['GET / HTTP/9.9\r\n\r\n', /^HTTP\/1.1 (400|505) /],
      ['\0\x01\x02\x03 garbage\r\n\r\n', /^HTTP\/1.1 400 /],
      ['PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', /^HTTP\/1.1 400 /],
      [`GET / HTTP/1.1\r\nX: ${'y'.repeat(100_000)}\r\n\r\n`, /^HTTP\/1.1 431 /],
      [
        `GET /api/v1/tasks/../../../etc/passwd HTTP/1.1\r\nHost: x\r\n${authHeader}\r\n`,
        /^HTTP\/1.1 40[04] /,
      ],
      [
        `GET /api/v1/tasks/%2e%2e%2f%2e%2e%2fetc HTTP/1.1\r\nHost: x\r\n${authHeader}\r\n`,
        /^HTTP\/1.1 40[04] /,
      ],
      [`GET /api/v1/tasks/%00 HTTP/1.1\r\nHost: x\r\n${authHeader}\r\n`, /^HTTP\/1.1 40[04] /],
      [`GET /%ff%fe HTTP/1.1\r\nHost: x\r\n${authHeader}\r\n`, /^HTTP\/1.1 40[04] /],
    ] as const) {
      const response = await request(head);
      assert.match(response, status, head.slice(0, 60));
      assert.match(response, /"error_code":"[A-Z_]+"/, head.slice(0, 60));
    }
  });

  test('rejects every malicious JSON body with an error message', async () => {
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
      const response = await post(length, bytes);
      assert.match(response, /^HTTP\/1.1 4\d\d /, body.slice(0, 80));
      assert.match(response, /"error_code":"[A-Z_]+",.*"message":".{6,}/, body.slice(0, 80));
    }
  });

  test('rejects control link connections without a valid cluster certificate', async () => {
    const garbage = await link.connect().catch(() => undefined);
    if (garbage) {
      garbage.write(noise);
      await untilClosed(garbage);
    }
    const foreign = await forged(member.nodeId);
    for (const credentials of [undefined, foreign, removedMember]) {
      const { socket, messages } = await dialLink(credentials);
      socket.write('{}\n');
      await untilClosed(socket);
      assert.deepEqual(messages(), []);
    }
    await until('the rejection is logged', () =>
      controller.log().includes('control link rejected'),
    );
  });

  test('returns an error for each invalid line from a member and keeps the connection open', async () => {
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
    await until('every line has a response', () => messages().length === lines.length);
    for (const message of messages()) assert.equal(JSON.parse(message).message_type, 'error');
    assert.ok(!socket.destroyed);
    socket.destroy();
  });

  test('disconnects a member that sends a line longer than 1 MiB', async () => {
    const { socket, messages } = await dialLink(member);
    socket.write(Buffer.alloc(megabyte + 1, 'x'));
    await untilClosed(socket);
    assert.match(messages().at(-1) ?? '', /longer than 1048576 bytes/);
  });
});

describe('the CLI with hostile arguments', () => {
  let node: MusterNode;
  let directory: string;

  useTestBed(async (bed) => {
    directory = bed.directory;
    [node] = await bed.cluster(['node']);
  });

  test('rejects every invalid flag value before submitting anything', async () => {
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

  test('passes shell metacharacters through unchanged', async () => {
    const trap = join(directory, 'trap');
    const metacharacters = ['$(touch trap)', '`id`', '; exit 3', '"\'\\', '--help', '*', 'ü\n\t'];
    const name = `$(touch ${trap}); 'x' "y" \\`;
    const args = [
      '--name',
      name,
      '--env',
      `A=$(touch ${trap})`,
      '--',
      'printf',
      '%s|',
      ...metacharacters,
    ];
    const ran = await node.muster(['run', ...args]);
    assert.deepEqual(
      [ran.exitCode, ran.stdout],
      [0, metacharacters.map((word) => `${word}|`).join('')],
    );
    assert.ok(!existsSync(trap));
    const [task] = await node.json<{ name: string }[]>('tasks', 'list');
    assert.equal(task?.name, name);
  });

  test('does not print control characters from task names', async () => {
    const escape = '\x1b[31mred\x1b]0;title\x07';
    await node.expect('run', '--name', escape, '--', 'true');
    const table = await node.expect('tasks', 'list');
    assert.match(table, /^[\P{Cc}\n]*$/u);
  });

  test('reports the number of the invalid line in muster.toml', async () => {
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

/** Creates a certificate for the same node ID, issued by the CA of another cluster. */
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
