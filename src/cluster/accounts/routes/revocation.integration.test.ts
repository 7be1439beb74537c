/**
 * Tests every command that revokes a credential or lets it expire. A plain HTTPS client presents the old
 * credential, so a check that exists only in Muster's own client does not pass.
 */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import type { Command } from 'commander';
import { buildProgram } from '../../../cli/program.ts';
import type { JoinedNode } from '../../../daemon/testing/cluster.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../../daemon/testing/worker.ts';
import { decodeJoinCode } from '../../../domain/cluster/join-code-text.ts';
import { toHex } from '../../../lib/bytes.ts';
import { toMusterError } from '../../../lib/errors.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { type TestCall, TestClient } from '../../../platform/http/testing/client.ts';
import { HttpsJoinClient } from '../../../platform/link/controller-client.ts';
import { joinByCode } from '../../membership/enrolment/node.ts';
import { testApplicant } from '../../membership/enrolment/testing.ts';

const systemClock = createSystemClock();
const skipped = { monotonicMs: 0, wallMs: 0 };
const clock = {
  ...systemClock,
  now: () => systemClock.now() + skipped.monotonicMs,
  wallNow: () => systemClock.wallNow() + skipped.wallMs,
};
const { cluster, client } = await startCluster({ clock });
const root = new TestClient(`${cluster.home}/muster.sock`);
after(() => root.close());

const hourMs = 3_600_000;
const password = 'correct horse battery';
const headers = { origin: `https://127.0.0.1:${cluster.apiServer.port}` };
let names = 0;
const newName = () => `name${++names}`;

/** Calls the API, by default as root on the controller, and returns the response's data. */
async function api(route: string, json?: object, auth?: TestCall) {
  const [method = '', path] = route.split(' ');
  const options = { ...auth, headers, json };
  const response = await (auth ? client : root).call(method, `/api/v1${path}`, options);
  assert.ok(response.status < 300, `${route}: ${response.text}`);
  return Object(response.json.data);
}

/** Presents a credential, and returns whether the server accepts it. */
type Probe = () => Promise<boolean>;

function isAccepted({ status, text }: { readonly status: number; readonly text: string }): boolean {
  assert.ok(status < 400 || [401, 403, 503].includes(status), `${status} ${text}`);
  return status < 400;
}

const getting =
  (path: string, auth: TestCall = {}): Probe =>
  async () =>
    isAccepted(await client.call('GET', path, auth));
const signedIn = (auth: TestCall) => getting('/api/v1/session', auth);
const opening = (url: string) => getting(url.replace(/^https:\/\/[^/]+/, ''));
const withPassword =
  (name: string): Probe =>
  async () =>
    isAccepted(await client.call('POST', '/api/v1/session', { json: { name, password } }));

const withCertificate = ({ credentials }: JoinedNode, path: string, call: TestCall = {}): Probe => {
  // The connection stays open between two probes.
  const peer = new TestClient(cluster.apiServer, credentials);
  after(() => peer.close());
  return async () => isAccepted(await peer.call('GET', path, call));
};
const asMember = (node: JoinedNode) => withCertificate(node, '/internal/controller');

const joining =
  (code: string): Probe =>
  async () => {
    const decoded = decodeJoinCode(code);
    assert.ok(decoded.ok);
    const server = new HttpsJoinClient(cluster.controller.https);
    return await joinByCode(testApplicant(newName()), decoded.value, server).then(
      () => true,
      (error: unknown) => {
        assert.equal(toMusterError(error).code, 'UNAUTHENTICATED');
        return false;
      },
    );
  };

async function redeemInvitation(code: string): Promise<string> {
  const decoded = decodeJoinCode(code);
  assert.ok(decoded.ok);
  const { codeId, secret } = decoded.value;
  const request = { code_id: toHex(codeId), secret: toHex(secret), device: 'laptop' };
  return (await api('POST /join/login', request, {})).key;
}

const newKey = (auth?: TestCall, fields: object = {}) =>
  api('POST /keys', { name: newName(), role: 'admin', ...fields }, auth);

/** Creates an admin who has every kind of credential. */
async function newUser() {
  const name = newName();
  await api('POST /users', { name, role: 'admin', password });
  const response = await client.call('POST', '/api/v1/session', { json: { name, password } });
  const session = { cookie: String(response.headers['set-cookie']).split(';')[0] ?? '' };
  const login = { key: await cluster.login(name) };
  const probes = {
    session: signedIn(session),
    link: opening((await api('POST /signin-links', {}, session)).url),
    login: signedIn(login),
    key: signedIn(await newKey(login)),
    password: withPassword(name),
    joinCode: joining((await api('POST /join/codes', {}, login)).code),
  };
  return { name, session, login, probes };
}

async function newMachine() {
  const name = newName();
  const node = await cluster.join(name);
  const login = { key: await cluster.login(newName(), 'admin', node.nodeId) };
  return { name, node, probes: { login: signedIn(login), key: signedIn(await newKey(login)) } };
}

interface Revocation {
  readonly probes: Readonly<Record<string, Probe>>;
  revoke(): unknown;
}

const wait = (ms: number) => () => (skipped.wallMs = ms);

/** By command. Each function creates credentials, and returns the request that ends them. */
const revocations: Readonly<Record<string, () => Promise<Revocation>>> = {
  async 'admin keys remove'() {
    const key = await newKey();
    const probes = {
      key: signedIn(key),
      derivedKey: signedIn(await newKey(key)),
      joinCode: joining((await api('POST /join/codes', {}, key)).code),
    };
    return { probes, revoke: () => api(`DELETE /keys/${key.id}`) };
  },
  async 'admin keys create'() {
    const key = await newKey(undefined, { expires_in_ms: hourMs });
    return { probes: { key: signedIn(key) }, revoke: wait(hourMs) };
  },
  async 'admin sessions remove'() {
    const { name, probes } = await newUser();
    const session = cluster.sessions.list().find(({ record }) => record.user === name);
    return {
      probes: { session: probes.session },
      revoke: () => api(`DELETE /sessions/${session?.id}`),
    };
  },
  async 'system logout'() {
    const { login, probes } = await newUser();
    const { joinCode } = probes;
    return {
      probes: { login: probes.login, joinCode },
      revoke: () => api('DELETE /login', undefined, login),
    };
  },
  async 'system console'() {
    const { session, link } = (await newUser()).probes;
    return { probes: { session, link }, revoke: wait(8 * hourMs) };
  },
  async 'admin users remove'() {
    const { name, probes } = await newUser();
    return { probes, revoke: () => api(`DELETE /users/${name}`) };
  },
  async 'admin users disable'() {
    const { name, probes } = await newUser();
    return { probes, revoke: () => api(`POST /users/${name}/disabled`, { disabled: true }) };
  },
  async 'admin users passwd'() {
    const { name, probes } = await newUser();
    return {
      probes: { session: probes.session, link: probes.link, password: probes.password },
      revoke: () => api(`POST /users/${name}/password`, { password: 'another passphrase' }),
    };
  },
  async 'admin users role'() {
    const { name, session, login, probes } = await newUser();
    const asAdmin = (auth: TestCall) => getting('/api/v1/keys', auth);
    return {
      probes: {
        session: asAdmin(session),
        login: asAdmin(login),
        key: asAdmin(await newKey(login)),
        joinCode: probes.joinCode,
      },
      revoke: () => api(`POST /users/${name}/role`, { role: 'viewer' }),
    };
  },
  async 'admin users invite'() {
    const { link } = await api('POST /user-invitations', { name: newName(), ttl_ms: hourMs });
    return { probes: { link: opening(link) }, revoke: wait(hourMs) };
  },
  async 'admin users uninvite'() {
    const open = await api('POST /user-invitations', { name: newName() });
    const used = await api('POST /user-invitations', { name: newName() });
    const login = signedIn({ key: await redeemInvitation(used.code) });
    return {
      probes: { link: opening(open.link), login },
      async revoke() {
        for (const { id } of [open, used]) await api(`DELETE /user-invitations/${id}?undo=true`);
      },
    };
  },
  async 'nodes invite'() {
    const { code } = await api('POST /join/codes', { ttl_ms: hourMs });
    return { probes: { joinCode: joining(code) }, revoke: wait(hourMs) };
  },
  async 'nodes uninvite'() {
    const { node } = await newMachine();
    const codes = await cluster.enrolment.listJoinCodes();
    const used = codes.find(({ usedBy }) => usedBy === node.nodeId);
    const open = await api('POST /join/codes', {});
    return {
      probes: { joinCode: joining(open.code), certificate: asMember(node) },
      async revoke() {
        for (const id of [open.id, used?.id]) await api(`DELETE /join/codes/${id}?undo=true`);
      },
    };
  },
  async 'nodes remove'() {
    const { name, node, probes } = await newMachine();
    const certificate = asMember(node);
    await certificate();
    return { probes: { ...probes, certificate }, revoke: () => api(`DELETE /nodes/${name}`) };
  },
  async 'nodes untrust'() {
    const { name, probes } = await newMachine();
    return { probes, revoke: () => api(`POST /nodes/${name}/trust`, { trusted: false }) };
  },
  async 'system leave'() {
    const { node, probes } = await newMachine();
    const peer = new TestClient(cluster.apiServer, node.credentials);
    return {
      probes: { ...probes, certificate: asMember(node) },
      revoke: () => peer.call('POST', '/internal/leave').finally(() => peer.close()),
    };
  },
  async 'secrets grant'() {
    const name = newName().toUpperCase();
    const key = await newKey(undefined, { role: 'submitter' });
    const grant = { kind: 'secret', name, grantee: `key:${key.name}` };
    await api('POST /secrets', { name, value: 'a' });
    await api('POST /grants', grant);
    const json = { command: ['true'], secrets: { [name]: name }, queue_if_unsatisfiable: true };
    const use = async () =>
      isAccepted(await client.call('POST', '/api/v1/tasks', { key: key.key, json }));
    return { probes: { use }, revoke: () => api('POST /grants/revoke', grant) };
  },
  // This comes last, because the test cluster's server keeps the certificate of the old CA.
  async 'admin ca regen'() {
    const standby = await cluster.joinStandby(newName());
    // A connected node that does not renew its certificate keeps the old CA trusted for two minutes.
    const worker = new TestWorker(cluster, standby, { ...forServices, heartbeat_ms: hourMs });
    after(() => worker.http.close());
    const fromSocket = { headers: { 'x-muster-forwarded-for': 'local' } };
    const ofUser = (await newUser()).probes;
    const recoveryKey = await api('POST /recovery-key', {});
    const probes = {
      forgedStandby: withCertificate(standby, '/api/v1/keys', fromSocket),
      ...ofUser,
      keyOfRoot: signedIn(await newKey()),
      invitation: opening((await api('POST /user-invitations', { name: newName() })).link),
      recoveryKey: async () =>
        (await api('POST /recovery-key', {})).recovery_key === recoveryKey.recovery_key,
    };
    return { probes, revoke: () => api('POST /ca', { compromised: true }) };
  },
};

/** Commands whose test needs real nodes, workloads or a memory server, with the file that has it. */
const testedElsewhere: Readonly<Record<string, string>> = {
  'admin ca retire': 'tests/e2e/membership/ca.test.ts',
  'admin controllers remove': 'tests/e2e/high-availability/controllers.test.ts',
  'mem grant': 'src/apps/memory/node.system.test.ts',
  'nodes gateway': 'src/core/nodes/trust.integration.test.ts',
  'schedules grant': 'src/core/tasks/share-batches/share-batches.integration.test.ts',
  'services grant': 'src/apps/services/grants/api.integration.test.ts',
  'system shares grant': 'src/apps/services/grants/api.integration.test.ts',
  'tasks grant': 'src/cluster/access/colleagues.integration.test.ts',
  'volumes grant': 'src/apps/services/grants/api.integration.test.ts',
};

async function acceptedOf({ probes }: Revocation): Promise<readonly string[]> {
  const accepted: string[] = [];
  for (const [name, probe] of Object.entries(probes)) {
    // Outlasts the lockout after rejected credentials, which would also reject a valid password.
    skipped.monotonicMs += 31_000;
    if (await probe()) accepted.push(name);
  }
  return accepted;
}

for (const [command, arrange] of Object.entries(revocations)) {
  test(`the server rejects the credentials that \`muster ${command}\` ends`, async () => {
    skipped.wallMs = 0;
    // Some credentials work only once, so a second set shows that they work without the revocation.
    const untouched = await arrange();
    assert.deepEqual(await acceptedOf(untouched), Object.keys(untouched.probes));
    const revoked = await arrange();
    await revoked.revoke();
    assert.deepEqual(await acceptedOf(revoked), []);
  });
}

test('after a compromise, root on the controller creates credentials that work', async () => {
  const name = cluster.modules.accounts.users.byAge().find((user) => user !== 'owner');
  const { link } = await api('POST /user-invitations', { name });
  assert.deepEqual([await signedIn(await newKey())(), await opening(link)()], [true, true]);
});

test('every command whose help promises a revocation or an expiry is tested', async () => {
  const promise =
    /\b(revoke|distrust|stop trusting|^disable an? (user|account)|(key|invitation|link|code) (expires|is valid))/i;
  const promising = (parent: Command, path: readonly string[]): string[] =>
    parent.commands.flatMap((command) => {
      const name = [...path, command.name()];
      if (command.commands.length > 0) return promising(command, name);
      const texts = [command.description(), ...command.options.map((it) => it.description)];
      return texts.some((text) => promise.test(text)) ? name.join(' ') : [];
    });
  const tested = { ...revocations, ...testedElsewhere };
  const commands = promising(await buildProgram(() => async () => {}), []);
  assert.deepEqual(
    commands.filter((command) => !(command in tested)),
    [],
  );
});
