/** Tests the model endpoint of a real gateway with the official OpenAI client. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:http2';
import { buffer, text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { toFile } from 'openai';
import { until } from '../../../../tests/support/until.ts';
import { formatApiKey } from '../../../cluster/accounts/model/api-key.ts';
import { gatewayLimits } from '../limits.ts';
import {
  connectToGateway,
  readUntilClose,
  replica,
  testGateways,
  testServer,
} from '../testing/gateways.ts';
import { openAiClient } from '../testing/openai-client.ts';

const secret = randomBytes(20);
const keyOf = (bytes: Uint8Array) =>
  formatApiKey({ caFingerprint: new Uint8Array(16), keyId: 'aaaaaaaa', secret: bytes });
const apiKey = keyOf(secret);
const messages = [{ role: 'user' as const, content: 'Hello' }];

/** @param answered Delays the response to the request with this number, counted from 1. */
async function fixture(context: TestContext, answered = (_count: number): unknown => undefined) {
  const gateways = await testGateways(context);
  const { gateway, nodeId } = await gateways.gateway();
  const received: { service: string; headers: string; body: Buffer }[] = [];
  const route = async (name: string, models: string[], rule = {}) => {
    const server = await testServer(context, (request, response) => {
      void buffer(request).then(async (body) => {
        received.push({ service: name, headers: request.rawHeaders.join(' '), body });
        await answered(received.length);
        response.setHeader('access-control-allow-origin', 'http://localhost');
        response.setHeader('content-type', 'application/json').end(JSON.stringify({ id: name }));
      });
    });
    return {
      name,
      models,
      replicas: [replica(nodeId, server.port)],
      auth: { service_id: name, rule },
    };
  };
  gateway.setRoutes({
    services: [
      await route('chat', ['org/chat:1b', 'small']),
      await route('speech', ['whisper']),
      await route('private', ['secret'], { role: 'admin' }),
      { ...(await route('stopped', ['old', 'small'])), replicas: [], is_stopped: true },
      { name: 'models', replicas: [], is_model_endpoint: true },
    ],
  });
  const verifier = hash('sha256', secret);
  gateway.accessControl.setTable({
    signin_origin: '',
    credentials: [{ id: 'aaaaaaaa', verifier, name: 'bob', key: 'key:bob', role: 'viewer' }],
  });
  const { caPem } = gateways;
  const clientFor = (key: string) =>
    openAiClient(`https://models.local:${gateway.port}/v1`, key, '127.0.0.1', caPem);
  const post = async (headers: string, body: string) => {
    const socket = await connectToGateway(gateway, { ca: caPem, servername: 'models.local' });
    const start = 'POST /v1/completions HTTP/1.1\r\nhost: models.local\r\nconnection: close';
    socket.write(`${start}\r\nx-api-key: ${apiKey}\r\n${headers}\r\n\r\n${body}`);
    return await readUntilClose(socket);
  };
  return { gateway, caPem, received, client: clientFor(apiKey), clientFor, post };
}

test('requests go to the service that declares their model', async (context) => {
  const { client, received } = await fixture(context);
  const content = 'x'.repeat(3 << 20);
  const request = { messages: [{ role: 'user' as const, content }], model: 'small' };
  assert.equal((await client.chat.completions.create(request)).id, 'chat');
  assert.deepEqual(JSON.parse(String(received[0]?.body)), request);
  assert.doesNotMatch(received[0]?.headers ?? '', /mk1_/);
  const file = await toFile(Buffer.from('name="model"\r\n\r\nsmall\r\n'), 'a.wav');
  await client.audio.transcriptions.create({ file, model: 'whisper' });
  assert.equal(received[1]?.service, 'speech');
  const stopped = client.chat.completions.create({ messages, model: 'old' });
  await assert.rejects(stopped, { status: 503, message: /muster services start stopped/ });
});

test('bodies that a model has received do not count towards the memory limit', async (context) => {
  const content = 'x'.repeat(8 << 20);
  const count = gatewayLimits.gatewayRequestBytesMax / content.length + 4;
  const all = Promise.withResolvers<void>();
  const { client, received } = await fixture(context, (at) =>
    at < count ? all.promise : all.resolve(),
  );
  const replies = [];
  for (let sent = 1; sent <= count; sent++) {
    replies.push(
      client.chat.completions
        .create({ messages: [{ role: 'user', content }], model: 'small' })
        .then(({ id }) => id, String),
    );
    await until('the model has the request', () => received.length === sent);
  }
  assert.deepEqual(new Set(await Promise.all(replies)), new Set(['chat']));
});

test('at the memory limit, the newest upload gets HTTP 503, and older ones finish', async (context) => {
  const { gateway, caPem } = await fixture(context);
  const size = gatewayLimits.modelRequestBytesMax;
  const body = Buffer.from('{"model":"small"}'.padEnd(size));
  const uploads = [];
  for (let bytes = 0; bytes <= gatewayLimits.gatewayRequestBytesMax; bytes += size) {
    const socket = await connectToGateway(gateway, { ca: caPem, servername: 'models.local' });
    const response = readUntilClose(socket);
    socket.write(
      `POST /v1/completions HTTP/1.1\r\nhost: models.local\r\nconnection: close\r\nx-api-key: ${apiKey}\r\ncontent-length: ${size}\r\n\r\n`,
    );
    await new Promise((resolve) => socket.write(body.subarray(0, -1), resolve));
    uploads.push({ socket, response });
  }
  assert.match((await uploads.pop()?.response) ?? '', /^HTTP\/1.1 503 .*\r\nretry-after: 1\r\n/s);
  for (const { socket, response } of uploads) {
    socket.write(' ');
    assert.match(await response, /^HTTP\/1.1 200 /);
  }
});

test('a page of another origin can call a model, whose server sees a local request', async (context) => {
  const { gateway, caPem, received, post } = await fixture(context);
  const socket = await connectToGateway(gateway, { ca: caPem, servername: 'models.local' });
  const origin = 'origin: https://chat.example';
  socket.write(
    `OPTIONS /v1/completions HTTP/1.1\r\nhost: models.local\r\nconnection: close\r\n${origin}\r\naccess-control-request-method: POST\r\n\r\n`,
  );
  const preflight = await readUntilClose(socket);
  assert.match(preflight, /^HTTP\/1.1 200 .*access-control-allow-headers: authorization, \*/s);
  const call = (model: string) =>
    post(`${origin}\r\ncontent-length: ${model.length + 12}`, `{"model":"${model}"}`);
  for (const response of [preflight, await call('small'), await call('missing'), await call('old')])
    assert.deepEqual(response.match(/allow-origin: .*/g), ['allow-origin: *'], response);
  assert.match(received[0]?.headers ?? '', /^host localhost .*x-forwarded-host models.local/);
  assert.doesNotMatch(received[0]?.headers ?? '', /chat.example/);
});

test('a key sees and reaches only the models whose service admits it', async (context) => {
  const { client, clientFor, received } = await fixture(context);
  const { data } = await client.models.list();
  assert.deepEqual(
    data.map(({ id }) => id),
    ['org/chat:1b', 'small', 'whisper'],
  );
  assert.equal((await client.models.retrieve('org/chat:1b')).id, 'org/chat:1b');
  const notFound = { status: 404, code: 'model_not_found' };
  await assert.rejects(client.models.retrieve('secret'), notFound);
  await assert.rejects(client.chat.completions.create({ messages, model: 'secret' }), notFound);
  for (const key of ['sk-other', keyOf(randomBytes(20))]) {
    await assert.rejects(clientFor(key).models.list(), { status: 401 });
    await assert.rejects(clientFor(key).chat.completions.create({ messages, model: 'small' }), {
      status: 401,
    });
  }
  assert.deepEqual(received, []);
});

test('chunked and HTTP/2 requests are routed, and invalid requests are rejected', async (context) => {
  const { gateway, caPem, received, post } = await fixture(context);
  const chunks = '5\r\n{"mod\r\nc\r\nel":"small"}\r\n0\r\n\r\n';
  assert.match(
    await post('transfer-encoding: chunked\r\nexpect: 100-continue', chunks),
    /^HTTP\/1.1 100 .*"chat"/s,
  );
  assert.equal(String(received[0]?.body), '{"model":"small"}');
  assert.match(await post('content-length: 2', '{}'), /^HTTP\/1.1 400 .*does not name a model/s);
  assert.match(await post('content-length: 0', ''), /^HTTP\/1.1 400 /);
  assert.match(
    await post(`content-length: ${gatewayLimits.modelRequestBytesMax + 1}`, ''),
    /^HTTP\/1.1 413 /,
  );

  const session = connect(`https://127.0.0.1:${gateway.port}`, {
    ca: caPem,
    servername: 'models.local',
  });
  context.after(() => session.destroy());
  const send = (body: string) =>
    session
      .request({
        ':method': 'POST',
        ':path': '/v1/embeddings',
        ':authority': 'models.local',
        'x-api-key': apiKey,
      })
      .end(body);
  assert.equal(await text(send('{"model":"whisper"}')), '{"id":"speech"}');
  const [headers] = await once(
    send(' '.repeat(gatewayLimits.modelRequestBytesMax + 1)),
    'response',
  );
  assert.equal(headers[':status'], 413);
});
