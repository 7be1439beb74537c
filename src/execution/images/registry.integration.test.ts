/** Tests for the registry client against malicious registries. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { until } from '../../../tests/support/until.ts';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { parseImageName } from '../../domain/runtimes/image-reference.ts';
import { MusterError } from '../../lib/errors.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { RegistryClient } from './cache/registry-client.ts';
import { Repository } from './registry.ts';
import { registryProcesses } from './registry-process.ts';

async function listen(t: TestContext, handler: RequestListener): Promise<string> {
  const server = createServer(handler).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close());
  // A TCP server's address is an AddressInfo.
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test('a registry cannot use the token URL to read local files or internal services', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'muster-realm-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const secret = JSON.stringify({ token: 'secret' });
  const file = join(directory, 'secret.json');
  writeFileSync(file, secret);
  let innerRequests = 0;
  const inner = await listen(t, (_, response) => {
    innerRequests += 1;
    response.end(secret);
  });
  const authorizations: (string | undefined)[] = [];
  let realm = '';
  const registry = await listen(t, ({ headers }, response) => {
    authorizations.push(headers.authorization);
    response.writeHead(401, { 'www-authenticate': `Bearer realm="${realm}"` }).end();
  });
  const reference = parseImageName(`${registry}/some/image`);
  assert.ok(reference);
  for (realm of [pathToFileURL(file).href, `http://${inner}/`, `data:,${secret}`, 'x', '']) {
    await assert.rejects(
      new Repository(reference, createSystemClock(), { login: undefined }).digest(),
      (error) => {
        assert.ok(error instanceof MusterError, realm);
        return error.code === 'UNAVAILABLE';
      },
    );
  }
  assert.deepEqual(new Set(authorizations), new Set([undefined]));
  assert.equal(innerRequests, 0);
});

test('a registry response that never ends is aborted and its connection is closed', async (t) => {
  let open = 0;
  const registry = await listen(t, ({ method }, response) => {
    if (method === 'HEAD') return void response.end();
    open += 1;
    response.on('close', () => (open -= 1));
    response.writeHead(200, { 'content-length': 1000 }).write(' ');
  });
  const clock = new ManualClock();
  const resolving = new RegistryClient(registryProcesses(clock), clock).nameByDigest(
    `${registry}/some/image:1`,
  );
  await until('the response has started', () => open > 0);
  clock.advance(5000);
  assert.equal(await resolving, null);
  await until('the connection is closed', () => open === 0);
});

test('after a redirect, the named registry can issue the token, without the login', async (t) => {
  const digest = `sha256:${'a'.repeat(64)}`;
  const front: string = await listen(t, ({ url, headers }, response) => {
    if (url === '/token')
      response.end(JSON.stringify({ token: headers.authorization ?? 'anonymous' }));
    else response.writeHead(307, { location: `http://${back}${url}` }).end();
  });
  const back = await listen(t, ({ headers }, response) => {
    response.setHeader('www-authenticate', `Bearer realm="http://${front}/token"`);
    const status = headers.authorization === 'Bearer anonymous' ? 200 : 401;
    response.writeHead(status, { 'docker-content-digest': digest }).end();
  });
  const reference = parseImageName(`${front}/app`);
  assert.ok(reference);
  assert.equal(
    await new Repository(reference, createSystemClock(), { login: 'secret' }).digest(),
    digest,
  );
});

for (const status of [400, 401, 403])
  test(`a token that the registry rejects with ${status} is replaced once`, async (t) => {
    const digest = `sha256:${'a'.repeat(64)}`;
    let issued = 0;
    let oldestValid = 1;
    const registry: string = await listen(t, ({ url, headers: { authorization } }, response) => {
      const challenge = (realm: string) => ({
        'www-authenticate': `Bearer realm="http://${registry}/${realm}"`,
      });
      if (url === '/token') return void response.end(JSON.stringify({ token: ++issued }));
      if (url === '/members-only') response.writeHead(401);
      else if (authorization === undefined) response.writeHead(401, challenge('token'));
      else if (Number(authorization.split(' ')[1]) < oldestValid)
        response.writeHead(status, challenge('members-only'));
      else response.writeHead(200, { 'docker-content-digest': digest });
      response.end();
    });
    const reference = parseImageName(`${registry}/some/image`) ?? assert.fail();
    const repository = new Repository(reference, createSystemClock(), { login: undefined });
    for (oldestValid of [1, 1, 2, 2]) assert.equal(await repository.digest(), digest);
    oldestValid = Infinity;
    await assert.rejects(repository.digest(), { code: 'NOT_FOUND' });
    assert.equal(issued, 3);
  });
