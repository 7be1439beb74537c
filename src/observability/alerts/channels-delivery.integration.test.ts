import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import { type AddressInfo, createServer as createTcpServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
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

test('a webhook gets the message as JSON, signed so that it knows whose it is', async (t) => {
  const hook = await testWebhook(t);
  const channel = createWebhookChannel({ url: hook.url, secret: 's3cret', clock });
  assert.equal(channel.target, new URL(hook.url).origin);
  await channel.send(message, never);
  const [post] = hook.posts;
  assert.ok(post);
  assert.equal(post.message.title, message.title);
  assert.ok(post.body.includes('"content":"[home] nas'));
  const timestamp = String(post.headers['x-muster-timestamp']);
  const wanted = createHmac('sha256', 's3cret').update(`${timestamp}.${post.body}`).digest('hex');
  assert.equal(post.headers['x-muster-signature'], `sha256=${wanted}`);
  await createWebhookChannel({ url: hook.url, secret: null, clock }).send(message, never);
  assert.equal(hook.posts[1]?.headers['x-muster-signature'], undefined);
});

test('a webhook that refuses, redirects or is not there is a failure that says so, without secrets', async (t) => {
  const hook = await testWebhook(t);
  const other = await testWebhook(t);
  const channel = createWebhookChannel({ url: hook.url, secret: 's3cret', clock });
  hook.answer(500);
  await assert.rejects(channel.send(message, never), { details: 'it answered 500: not now' });
  hook.answer(307, { location: other.url });
  await assert.rejects(channel.send(message, never), {
    message: 'the webhook redirects elsewhere',
  });
  assert.deepEqual(other.posts, []);
  const nowhere = createWebhookChannel({ url: 'http://127.0.0.1:9/?key=t0p', secret: null, clock });
  await assert.rejects(nowhere.send(message, never), (error) => {
    assert.ok(error instanceof MusterError);
    assert.equal(error.message, 'the webhook cannot be reached');
    assert.ok(!JSON.stringify([error.message, error.details]).includes('t0p'));
    return true;
  });
});

test('a topic of ntfy gets the text, with a title in any language', async (t) => {
  const taken: { readonly headers: IncomingHttpHeaders; readonly body: string }[] = [];
  const server = createServer(async (request, response) => {
    taken.push({ headers: request.headers, body: await text(request) });
    response.end();
  }).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const address = server.address();
  const port = typeof address === 'object' ? address?.port : 0;
  const channel = createNtfyChannel(`http://127.0.0.1:${port}/secret-topic`);
  assert.equal(channel.target, `http://127.0.0.1:${port}`);
  await channel.send({ ...message, title: 'Größe\r\nx: y' }, never);
  const [post] = taken;
  assert.equal(post?.body, message.text);
  const title = String(post?.headers['title']).replace(/^=\?UTF-8\?B\?(.*)\?=$/, '$1');
  assert.equal(Buffer.from(title, 'base64').toString(), 'Größe\r\nx: y');
});

test('an e-mail arrives with its lines as they were, and the server is told who sends it', async (t) => {
  const server = await testSmtpServer(t);
  const channel = createEmailChannel({
    server: `smtp://ann%40example.org@${server.address}`,
    password: 'pass word',
    from: 'muster@example.org',
    to: ['ann@example.org', 'bob@example.org'],
  });
  assert.equal(channel.target, 'ann@example.org, bob@example.org by 127.0.0.1');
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

test('a mail server that refuses is a failure, and without a password nobody signs in', async (t) => {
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

test('nobody waits longer than they want for a mail server that always has more to say', async (t) => {
  const patience = new AbortController();
  const server = createTcpServer((socket) => {
    const talking = setInterval(() => socket.write('250-and\r\n'), 100);
    socket.on('error', () => {}).on('close', () => clearInterval(talking));
    socket.write('220 tarpit\r\n');
    socket.once('data', () => patience.abort());
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close());
  const { port } = server.address() as AddressInfo; // It listens on a port.
  const channel = createEmailChannel({
    server: `smtp://127.0.0.1:${port}`,
    password: null,
    from: 'muster@example.org',
    to: ['ann@example.org'],
  });
  await assert.rejects(channel.send(message, patience.signal), { details: /abort/i });
});

test('a command gets the message as its stdin, each argument as it is, and little of our environment', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'alerts-command-'));
  t.after(() => rm(directory, { recursive: true }));
  const path = join(directory, 'told');
  const script = 'cat > "$1"; printf "%s|" "$2" "$MUSTER_SECRET" >> "$1"';
  const args = ['/bin/sh', '-c', script, 'sh', path, 'a, $(b) "c"'];
  await createCommandChannel({ command: args, env }).send(message, never);
  assert.equal(await readFile(path, 'utf8'), `${JSON.stringify(message)}\na, $(b) "c"||`);
});

test('a command that fails, is not there, or does not end is a failure', async () => {
  const failing = createCommandChannel({
    command: ['/bin/sh', '-c', 'echo no paper >&2; exit 3'],
    env,
  });
  await assert.rejects(failing.send(message, never), { details: 'exit code 3: no paper' });
  await assert.rejects(
    createCommandChannel({ command: ['/none/here'], env }).send(message, never),
    {
      message: 'the command for alerts cannot be started',
    },
  );
  const patience = new AbortController();
  // What it starts ends with it.
  const endless = createCommandChannel({ command: ['/bin/sh', '-c', 'sleep 1000 & wait'], env });
  const sent = endless.send(message, patience.signal);
  setImmediate(() => patience.abort());
  await assert.rejects(sent, { details: 'SIGKILL' });
});
