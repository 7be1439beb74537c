/** Browser tests for single sign-on, services with `--auth`, and services that scale to zero. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { get } from 'node:https';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, test } from 'node:test';
import type { Page } from 'playwright-core';
import { type OidcAccounts, startOidcServer } from '../support/oidc-server.ts';
import { until } from '../support/until.ts';
import { startMuster } from './muster-home.ts';
import { launchBrowser, openPage } from './test-browser.ts';

const host = '127.0.6.20';
const accounts: OidcAccounts = {
  first: { preferred_username: 'alice', groups: ['lab'] },
  second: { preferred_username: 'alice', groups: ['lab'] },
  third: { preferred_username: 'mallory', email: 'boss@example.org' },
  fourth: { preferred_username: 'bob', groups: ['lab'] },
};
const oidc = await startOidcServer(
  '127.0.6.23',
  `https://${host}:7443/signin/oidc/callback`,
  accounts,
);
after(oidc.stop);
const directory = await mkdtemp(join(tmpdir(), 'oidc-'));
after(() => rm(directory, { recursive: true }));
await writeFile(join(directory, 'secret'), oidc.client_secret, { mode: 0o600 });
const node = await startMuster(host, undefined, {
  MUSTER_OIDC_ISSUER: oidc.issuer,
  MUSTER_OIDC_CLIENT_ID: oidc.client_id,
  MUSTER_OIDC_CLIENT_SECRET_FILE: join(directory, 'secret'),
  MUSTER_OIDC_SUBMITTERS: '@lab',
  MUSTER_OIDC_ADMINS: 'boss@example.org',
});
after(() => node.stop());
// Fail other names at once, because the provider's pages refer to a web font.
const resolverRules = `MAP *.local ${host}, MAP *.googleapis.com ~NOTFOUND`;
const browser = await launchBrowser({}, 'headless', [`--host-resolver-rules=${resolverRules}`]);
after(() => browser.close());
const pageErrors: string[] = [];

const whoami = `import http.server, os, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header('content-type', 'text/plain')
        self.end_headers()
        if self.path == '/slow': time.sleep(9)
        self.wfile.write(f"{self.headers['x-forwarded-user']} opened {self.path}".encode())
http.server.ThreadingHTTPServer(('127.0.0.1', int(os.environ['PORT'])), Handler).serve_forever()`;
const json = async (...args: string[]) =>
  JSON.parse(await node.muster(...args, '--format', 'json'));
await node.muster('deploy', 'web', '--auth', '--port', 'http', '--', 'python3', '-c', whoami);
const { url } = await json('services', 'show', 'web');
const { key } = await json(
  'keys',
  'create',
  '--name',
  'ci',
  '--role',
  'viewer',
  '--scope',
  'gateway',
);

async function request(path: string, apiKey?: string): Promise<string> {
  const headers = { host: new URL(url).host, ...(apiKey && { authorization: `Bearer ${apiKey}` }) };
  const port = Number(new URL(url).port || 443);
  const sent = get({ host, port, path, headers, rejectUnauthorized: false, agent: false });
  const [response] = await once(sent, 'response');
  return `${response.statusCode} ${await text(response)}`;
}

async function signInWithProvider(target: string, login: string): Promise<Page> {
  const page = await openPage(browser, target, pageErrors);
  await page.getByRole('link', { name: /Sign in with 127/ }).click();
  await page.locator('[name=login]').fill(login);
  await page.locator('[name=password]').fill('any');
  await page.getByRole('button', { name: 'Sign-in' }).click();
  await page.getByRole('button', { name: 'Continue' }).click();
  return page;
}

test('single sign-on leads back to the requested page of a service, and also opens the console', async () => {
  const page = await signInWithProvider(`${url}/a/b?c=d&e=%20`, 'first');
  await page.getByText('alice opened /a/b?c=d&e=%20').waitFor();
  await page.goto(`${node.origin}/services`);
  await page.getByRole('row', { name: /web .*running/ }).waitFor();
  const [user] = await json('users', 'list');
  assert.deepEqual([user.name, user.role, user.issuer], ['alice', 'submitter', oidc.issuer]);
  await assert.rejects(node.muster('users', 'role', 'alice', 'admin'), /managed by single sign-on/);

  await node.muster('users', 'disable', 'alice');
  await until('the service requires a new sign-in', async () => {
    const response = await page.goto(url, { waitUntil: 'commit' });
    return response?.url().startsWith(node.origin);
  });
  await page.getByRole('heading', { name: 'Sign in to Muster' }).waitFor();
  await node.muster('users', 'enable', 'alice');
  assert.deepEqual(pageErrors, []);
});

test('single sign-on grants nothing for a chosen name or an unverified address', async () => {
  const impostor = await signInWithProvider(`${node.origin}/signin`, 'second');
  await impostor.getByText('another account already has the name alice').waitFor();
  const unverified = await signInWithProvider(`${node.origin}/signin`, 'third');
  await unverified.getByText('your account has no role in this cluster').waitFor();
  await unverified.goto(`${node.origin}/signin/oidc/callback?code=a&state=b`);
  await unverified.getByText('single sign-on failed').waitFor();
});

test('a console session opens a service without another sign-in, but sends no ticket to a foreign host', async () => {
  const page = await openPage(browser, await node.signinLink(), pageErrors);
  await page.goto(`data:text/html,<a href="${url}">link</a>`);
  await page.locator('a').click();
  await page.getByText(`${userInfo().username} opened /`).waitFor();
  for (const foreign of ['web.evil.example', 'web.local:9999', 'web.local@evil.example']) {
    await page.goto(`${node.origin}/signin/service?host=${foreign}&state=${'a'.repeat(43)}`);
    await page.getByText('no service with sign-in has this address').waitFor();
  }
});

test('the console changes who is admitted, and a password signs in to the service', async () => {
  const admin = await openPage(browser, await node.signinLink(), pageErrors);
  const password = 'correct horse battery';
  const created = await admin.request.post(`${node.origin}/api/v1/users`, {
    headers: {
      origin: node.origin,
      'x-session-proof': await admin.evaluate<string>("localStorage['muster.session-proof']"),
    },
    data: { name: 'bob', role: 'viewer', password },
  });
  assert.equal(created.status(), 201);
  await admin.goto(`${node.origin}/services/web?tab=gateway`);
  await admin.getByLabel('Access').selectOption('named');
  await admin.getByRole('textbox', { name: /^Named users/ }).fill('bob');
  await admin.getByRole('button', { name: 'Review changes' }).click();
  await admin.getByRole('button', { name: 'Apply changes' }).click();
  await until('the key is rejected', async () => (await request('/', key)).startsWith('40'));
  const page = await openPage(browser, `${url}/photos`, pageErrors);
  await page.getByLabel('Name').fill('bob');
  await page.getByLabel('Password').fill(password);
  await page.getByRole('button', { name: 'Sign in' }).click();
  await page.getByText('bob opened /photos').waitFor();
  assert.deepEqual(pageErrors, []);
});

test('a name that a service admits cannot be claimed through single sign-on', async () => {
  const update = node.muster('services', 'update', 'web', '--auth-user', 'carol');
  await assert.rejects(update, /cannot admit carol: there is no such user/);
  await node.muster('users', 'remove', 'bob');
  const impostor = await signInWithProvider(url, 'fourth');
  await impostor.getByText('the name bob is reserved').waitFor();
});

test('an idle service scales to zero, and only an admitted client starts it again', async () => {
  await node.muster('services', 'update', 'web', '--auth', '--idle', '5s');
  const isAsleep = async () => {
    const { state, tasks } = await json('services', 'show', 'web');
    return state === 'sleeping' && tasks.length === 0;
  };
  await until('the service sleeps', isAsleep);
  assert.match(await request('/'), /^401 /);
  assert.ok(await isAsleep());
  // The response takes longer than the idle timeout, so the open request must count as use.
  assert.equal(await request('/slow', key), '200 key:ci opened /slow');
  await until('the service sleeps again', isAsleep);
  await node.muster('services', 'update', 'web', '--no-idle');
  assert.equal((await json('services', 'show', 'web')).state, 'running');
});

test('a published port cannot bypass the sign-in, and the sign-in works without the daemon', async () => {
  const published = ['--port', '8000', '--publish', '8000:tcp', '--', 'sleep', '9'];
  await assert.rejects(node.muster('deploy', 'web', ...published), /would bypass --auth/);
  await node.muster('down');
  assert.match(await request('/'), /^401 /);
  assert.equal(await request('/', key), '200 key:ci opened /');
  await node.muster('up', '--detach', '--bind', host, '--beacon-port', '47161');
});
