/** Tests delivery through each notification channel against local servers and commands. */
import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import { type AddressInfo, connect, createServer as createTcpServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { createServer as createTlsServer } from 'node:tls';
import { testCertificates } from '../../apps/gateway/testing/gateways.ts';
import { MusterError } from '../../lib/errors.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import {
  createCommandChannel,
  createEmailChannel,
  createNtfyChannel,
  createWebhookChannel,
} from './channels.ts';
import type { AlertMessage } from './model/alert.ts';
import { testSmtpServer } from './testing/smtp-server.ts';
import { testWebhook } from './testing/webhook.ts';

const clock = createSystemClock();
const env = { PATH: '/usr/bin:/bin', MUSTER_SECRET: 't0p' };
const never = new AbortController().signal;
const message: AlertMessage = {
  title: '[home] nas is offline',
  text: 'FIRING  nas is offline\n.\n\nhttps://192.0.2.1:7443/alerts',
  cluster: { id: 'c1', name: 'home' },
  console: 'https://192.0.2.1:7443/alerts',
  is_test: false,
  alerts: [],
};

test('a webhook receives the message as signed JSON', async (t) => {
  const hook = await testWebhook(t);
  const channel = createWebhookChannel({ url: hook.url, secret: 's3cret', clock });
  assert.equal(channel.target, new URL(hook.url).origin);
  await channel.send(message, never);
  const [post] = hook.posts;
  assert.ok(post);
  assert.equal(post.message.title, message.title);
  assert.ok(post.body.includes('"content":"[home] nas'));
  const timestamp = String(post.headers['x-muster-timestamp']);
  const expected = createHmac('sha256', 's3cret').update(`${timestamp}.${post.body}`).digest('hex');
  assert.equal(post.headers['x-muster-signature'], `sha256=${expected}`);
  await createWebhookChannel({ url: hook.url, secret: null, clock }).send(message, never);
  assert.equal(hook.posts[1]?.headers['x-muster-signature'], undefined);
});

test('a webhook error, redirect or connection failure is reported without secrets', async (t) => {
  const hook = await testWebhook(t);
  const other = await testWebhook(t);
  const channel = createWebhookChannel({ url: hook.url, secret: 's3cret', clock });
  hook.respondWith(500);
  await assert.rejects(channel.send(message, never), { details: 'HTTP 500' });
  hook.respondWith(307, { location: other.url });
  await assert.rejects(channel.send(message, never), {
    message: 'the webhook responded with a redirect',
  });
  assert.deepEqual(other.posts, []);
  const unreachable = createWebhookChannel({
    url: 'http://127.0.0.1:9/?key=t0p',
    secret: null,
    clock,
  });
  await assert.rejects(unreachable.send(message, never), (error) => {
    assert.ok(error instanceof MusterError);
    assert.equal(error.message, 'the webhook cannot be reached');
    assert.ok(!JSON.stringify([error.message, error.details]).includes('t0p'));
    return true;
  });
});

test('an ntfy topic receives the text and a non-ASCII title', async (t) => {
  const received: { readonly headers: IncomingHttpHeaders; readonly body: string }[] = [];
  const server = createServer(async (request, response) => {
    received.push({ headers: request.headers, body: await text(request) });
    response.end();
  }).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const address = server.address();
  const port = typeof address === 'object' ? address?.port : 0;
  const channel = createNtfyChannel(`http://127.0.0.1:${port}/secret-topic`);
  assert.equal(channel.target, `http://127.0.0.1:${port}`);
  await channel.send({ ...message, title: 'Größe\r\nx: y' }, never);
  const [post] = received;
  assert.equal(post?.body, message.text);
  const title = String(post?.headers['title']).replace(/^=\?UTF-8\?B\?(.*)\?=$/, '$1');
  assert.equal(Buffer.from(title, 'base64').toString(), 'Größe\r\nx: y');
});

test('an e-mail is sent with authentication and arrives with its lines intact', async (t) => {
  const server = await testSmtpServer(t);
  const channel = createEmailChannel({
    server: `smtp://ann%40example.org@${server.address}`,
    password: 'pass word',
    from: 'muster@example.org',
    to: ['ann@example.org', 'bob@example.org'],
  });
  assert.equal(channel.target, 'ann@example.org, bob@example.org via 127.0.0.1');
  await channel.send(message, never);
  const [mail] = server.mails;
  assert.ok(mail);
  assert.equal(mail.from, 'muster@example.org');
  assert.deepEqual(mail.to, ['ann@example.org', 'bob@example.org']);
  assert.equal(mail.auth, '\0ann@example.org\0pass word');
  assert.match(mail.content, /^Subject: \[home\] nas is offline$/m);
  assert.match(mail.content, /^Auto-Submitted: auto-generated$/m);
  assert.match(mail.content, /FIRING {2}nas is offline\n\.\n/);
});

test('a mail server on loopback needs no trusted certificate', async (t) => {
  const plain = await testSmtpServer(t);
  const { credentials } = await (await testCertificates('127.0.0.1')).node();
  const options = { key: credentials.keyPem, cert: credentials.certificatePem };
  const front = createTlsServer(options, (socket) => {
    const inner = connect(Number(plain.address.split(':')[1]), '127.0.0.1');
    for (const end of [socket, inner]) end.on('error', () => {});
    socket.pipe(inner).pipe(socket);
  }).listen(0, '127.0.0.1');
  await once(front, 'listening');
  t.after(() => front.close());
  const { port } = front.address() as AddressInfo; // A TCP server's address is an AddressInfo.
  const addresses = { from: 'muster@example.org', to: ['root@example.org'] };
  const server = `smtps://127.0.0.1:${port}`;
  await createEmailChannel({ server, password: null, ...addresses }).send(message, never);
  assert.equal(plain.mails.length, 1);
});

test('an SMTP rejection is an error, and no authentication is sent without a password', async (t) => {
  const server = await testSmtpServer(t);
  const channel = createEmailChannel({
    server: `smtp://${server.address}`,
    password: null,
    from: 'muster@example.org',
    to: ['ann@example.org'],
  });
  server.refuse('451 later');
  await assert.rejects(channel.send(message, never), (error) => {
    assert.ok(error instanceof MusterError);
    assert.match(error.details ?? '', /451 later/);
    return true;
  });
  server.refuse(null);
  await channel.send(message, never);
  assert.equal(server.mails[0]?.auth, null);
});

test('sending to an SMTP server that never finishes its response can be aborted', async (t) => {
  const abortController = new AbortController();
  const server = createTcpServer((socket) => {
    const trickleTimer = setInterval(() => socket.write('250-and\r\n'), 100);
    socket.on('error', () => {}).on('close', () => clearInterval(trickleTimer));
    socket.write('220 tarpit\r\n');
    socket.once('data', () => abortController.abort());
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close());
  const { port } = server.address() as AddressInfo; // A TCP server's address is an AddressInfo.
  const channel = createEmailChannel({
    server: `smtp://127.0.0.1:${port}`,
    password: null,
    from: 'muster@example.org',
    to: ['ann@example.org'],
  });
  await assert.rejects(channel.send(message, abortController.signal), { details: /abort/i });
});

test('a command receives the message on stdin, unmodified arguments and a minimal environment', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'alerts-command-'));
  t.after(() => rm(directory, { recursive: true }));
  const path = join(directory, 'received');
  const script = 'cat > "$1"; printf "%s|" "$2" "$MUSTER_SECRET" >> "$1"';
  const args = ['/bin/sh', '-c', script, 'sh', path, 'a, $(b) "c"'];
  await createCommandChannel({ command: args, env }).send(message, never);
  assert.equal(await readFile(path, 'utf8'), `${JSON.stringify(message)}\na, $(b) "c"||`);
});

test('a command that fails, is missing or is aborted produces an error', async () => {
  const failing = createCommandChannel({
    command: ['/bin/sh', '-c', 'echo no paper >&2; exit 3'],
    env,
  });
  await assert.rejects(failing.send(message, never), { details: 'exit code 3', cause: 'no paper' });
  await assert.rejects(
    createCommandChannel({ command: ['/none/here'], env }).send(message, never),
    {
      message: 'cannot start the alert command',
    },
  );
  const abortController = new AbortController();
  // The command's child process is killed too.
  const endless = createCommandChannel({ command: ['/bin/sh', '-c', 'sleep 1000 & wait'], env });
  const sent = endless.send(message, abortController.signal);
  setImmediate(() => abortController.abort());
  await assert.rejects(sent, { details: 'SIGKILL' });
});
