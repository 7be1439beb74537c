/** Tests of authentication and authorisation, including a matrix of every route and every role. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { audit, ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { testAuthority, testNode } from '../../cluster/membership/pki/testing/certificates.ts';
import { type JoinedNode, type TestCluster, testCluster } from '../../daemon/testing/cluster.ts';
import { type ApiRole, apiRoles } from '../../domain/roles.ts';
import { commitWith } from '../store/controller/collection.ts';
import { sessionCookieName } from './model/session-cookie.ts';
import { type TestCall, TestClient } from './testing/client.ts';
import { documentedRoutes } from './testing/routes.ts';

let cluster: TestCluster;
let client: TestClient;
const closing: { close(): Promise<void> }[] = [];

before(async () => {
  cluster = await testCluster();
  client = autoClose(new TestClient(cluster.apiServer));
});
after(async () => {
  for (const one of closing) await one.close();
  await cluster.stop();
});

function autoClose<Closing extends { close(): Promise<void> }>(one: Closing): Closing {
  closing.push(one);
  return one;
}

const missing = '0'.repeat(20);
const hash = 'a'.repeat(64);
const spec = { command: ['true'], queue_if_unsatisfiable: true };

/** Every route with its required role, and a request body that reaches the role check. */
const routes: readonly [method: string, path: string, needs: string, json?: unknown][] = [
  ['GET', '/api/v1/status', 'viewer'],
  ['GET', '/api/v1/cluster', 'viewer'],
  ['GET', '/api/v1/nodes', 'viewer'],
  ['GET', '/api/v1/members', 'viewer'],
  ['GET', '/api/v1/gpus', 'viewer'],
  ['GET', '/api/v1/orphans', 'viewer'],
  ['POST', '/api/v1/orphans/missing/stop', 'admin', {}],
  ['GET', '/api/v1/members/search', 'viewer'],
  ['GET', '/api/v1/nodes/first/metrics', 'viewer'],
  ['GET', '/api/v1/network', 'viewer'],
  ['GET', '/api/v1/nodes/first', 'viewer'],
  ['GET', '/api/v1/nodes/first/logs', 'admin'],
  ['GET', '/api/v1/node/logs', 'admin'],
  ['POST', '/api/v1/nodes/first/drain', 'admin', { enabled: false }],
  ['POST', '/api/v1/nodes/first/trust', 'admin', { trusted: true }],
  ['POST', '/api/v1/nodes/first/gateway', 'admin', { enabled: true }],
  ['POST', '/api/v1/nodes/none/name', 'admin', { name: 'x' }],
  ['POST', '/api/v1/nodes/none/labels', 'admin', { labels: ['rack=2'] }],
  ['GET', '/api/v1/nodes/none/removal', 'admin'],
  ['DELETE', '/api/v1/nodes/none', 'admin'],
  ['GET', '/api/v1/nodes/requests', 'admin'],
  ['POST', '/api/v1/nodes/requests/none/approve', 'admin', {}],
  ['POST', '/api/v1/nodes/requests/none/deny', 'admin', {}],
  ['POST', '/api/v1/join/codes', 'admin', {}],
  ['GET', '/api/v1/join/codes', 'admin'],
  ['GET', '/api/v1/join/codes/none/removal', 'admin'],
  ['DELETE', '/api/v1/join/codes/none', 'admin'],
  ['GET', '/api/v1/executables/linux-x64', 'authenticated'],
  ['GET', '/api/v1/executables/linux-x64/file', 'authenticated'],
  ['POST', '/api/v1/tasks', 'submitter', spec],
  ['POST', '/api/v1/tasks/plan', 'submitter', spec],
  ['GET', '/api/v1/lent-nodes', 'submitter'],
  ['POST', '/api/v1/tasks/batch', 'submitter', { tasks: [spec] }],
  ['GET', '/api/v1/tasks', 'viewer'],
  ['GET', `/api/v1/tasks/${missing}`, 'viewer'],
  ['GET', `/api/v1/tasks/${missing}/why`, 'viewer'],
  ['GET', `/api/v1/tasks/${missing}/metrics`, 'viewer'],
  ['GET', `/api/v1/tasks/${missing}/graph`, 'viewer'],
  ['GET', `/api/v1/tasks/${missing}/wait`, 'viewer'],
  ['GET', `/api/v1/tasks/${missing}/logs`, 'viewer'],
  ['GET', `/api/v1/tasks/${missing}/outputs/a`, 'viewer'],
  ['GET', `/api/v1/tasks/${missing}/checkpoint`, 'submitter'],
  ['GET', `/api/v1/tasks/${missing}/checkpoint/a`, 'submitter'],
  ['GET', `/api/v1/tasks/${missing}/inputs`, 'submitter'],
  ['GET', `/api/v1/tasks/${missing}/inputs/${'0'.repeat(64)}`, 'submitter'],
  ['GET', `/api/v1/tasks/${missing}/retained-files`, 'submitter'],
  ['GET', `/api/v1/tasks/${missing}/retained-files/a`, 'submitter'],
  ['POST', `/api/v1/tasks/${missing}/restart`, 'submitter', {}],
  ['POST', `/api/v1/tasks/${missing}/cancel`, 'submitter', {}],
  ['GET', `/api/v1/tasks/${missing}/removal`, 'submitter'],
  ['DELETE', `/api/v1/tasks/${missing}`, 'submitter'],
  ['POST', `/api/v1/tasks/${missing}/retry`, 'submitter', {}],
  ['GET', '/api/v1/slurm/jobs', 'viewer'],
  [
    'POST',
    '/api/v1/slurm/jobs',
    'submitter',
    { spec: { command: ['true'] }, user: 'a', host: 'a', paths: [], idempotency_key: 'a' },
  ],
  ['POST', '/api/v1/slurm/jobs/999/cancel', 'submitter', {}],
  ['POST', '/api/v1/slurm/jobs/999/hold', 'submitter', { held: true }],
  ['POST', '/api/v1/slurm/jobs/999/requeue', 'submitter', {}],
  ['POST', '/api/v1/slurm/jobs/999/signal', 'submitter', { signal: 'USR1', target: 'steps' }],
  ['GET', '/api/v1/slurm/nodes', 'viewer'],
  ['POST', '/api/v1/slurm/home', 'submitter', { node_id: 'none', secret: 'a'.repeat(32) }],
  ['POST', `/api/v1/tasks/${missing}/timeout`, 'submitter', { timeout_ms: 1000 }],
  ['PUT', `/api/v1/tasks/${missing}/stdin`, 'submitter'],
  ['PUT', '/api/v1/programs/0123456789abcdef/reports', 'submitter'],
  ['HEAD', `/api/v1/blobs/${hash}`, 'submitter+node'],
  ['GET', `/api/v1/blobs/${hash}`, 'admin+node'],
  ['PUT', `/api/v1/blobs/${hash}`, 'submitter+node'],
  ['POST', '/api/v1/blobs', 'submitter+node'],
  ['POST', '/api/v1/blobs/batch', 'submitter+node'],
  ['POST', '/api/v1/blobs/download', 'viewer+node', { hashes: [hash] }],
  ['POST', '/api/v1/blobs/lookup', 'submitter', { hashes: [hash] }],
  ['POST', '/api/v1/files/fetched', 'viewer', { tasks: [] }],
  ['GET', '/api/v1/nodes/none/disk', 'admin'],
  ['POST', '/api/v1/nodes/none/prune', 'admin', {}],
  ['GET', '/api/v1/files/prunable', 'admin'],
  ['POST', '/api/v1/files/prune', 'admin', {}],
  ['GET', '/api/v1/arrays', 'viewer'],
  ['GET', '/api/v1/arrays/g1', 'viewer'],
  ['GET', '/api/v1/arrays/g1/wait', 'viewer'],
  ['GET', '/api/v1/arrays/g1/results', 'viewer'],
  ['GET', '/api/v1/arrays/g1/elements', 'viewer'],
  ['GET', '/api/v1/arrays/g1/activity', 'viewer'],
  ['GET', '/api/v1/arrays/g1/table', 'viewer'],
  ['GET', '/api/v1/arrays/g1/inputs', 'submitter'],
  ['GET', '/api/v1/arrays/g1/archive', 'viewer'],
  ['GET', '/api/v1/arrays/g999/definition', 'submitter'],
  ['GET', '/api/v1/arrays/g999/removal', 'submitter'],
  ['DELETE', '/api/v1/arrays/g999', 'submitter'],
  ['GET', '/api/v1/jobs', 'viewer'],
  ['POST', '/api/v1/arrays', 'submitter', { spec, array: { first: 1, last: 1 } }],
  ['POST', '/api/v1/arrays/room', 'submitter', {}],
  ['POST', '/api/v1/arrays/g999/items', 'submitter', { offset: 1, items: [{ text: 'a' }] }],
  ['POST', '/api/v1/arrays/g999/restart', 'submitter', {}],
  ['POST', '/api/v1/arrays/g999/cancel', 'submitter', {}],
  ['POST', '/api/v1/arrays/g999/retry', 'submitter', {}],
  ['GET', '/api/v1/schedules', 'viewer'],
  ['POST', '/api/v1/schedules', 'submitter', { spec, cron: '0 3 1 1 *' }],
  ['POST', '/api/v1/schedules/none/pause', 'submitter', {}],
  ['POST', '/api/v1/schedules/none/resume', 'submitter', {}],
  ['POST', '/api/v1/schedules/none/run', 'submitter', {}],
  ['DELETE', '/api/v1/schedules/none', 'submitter'],
  ['GET', '/api/v1/services', 'viewer'],
  ['GET', '/api/v1/services/none', 'viewer'],
  ['GET', '/api/v1/access-log?service=none', 'submitter'],
  ['POST', '/api/v1/services', 'submitter', { name: 'x', replicas: 0, spec }],
  ['GET', '/api/v1/services/:id/debug', 'submitter'],
  ['GET', '/api/v1/services/:id/definition', 'submitter'],
  ['GET', '/api/v1/services/:id/history', 'submitter'],
  ['GET', '/api/v1/services/:id/removal', 'submitter'],
  ['POST', '/api/v1/services/plan', 'submitter', { name: 'planned', spec }],
  ['POST', '/api/v1/services/:id/plan', 'submitter', {}],
  ['GET', '/api/v1/schedules/definitions', 'submitter'],
  ['POST', '/api/v1/schedules/plan', 'submitter', { cron: '@daily', spec }],
  ['GET', '/api/v1/projects/:id/source', 'submitter'],
  ['GET', '/api/v1/projects/:id/history', 'submitter'],
  ['GET', '/api/v1/applications/none/backup-settings', 'submitter'],
  ['POST', '/api/v1/applications/none/backup-settings', 'submitter', { to: 'nas' }],
  ['GET', '/api/v1/image-updates', 'viewer'],
  ['POST', '/api/v1/image-updates/check', 'submitter', {}],
  ['POST', '/api/v1/image-updates/schedule', 'admin', { cron: null }],
  ['GET', '/api/v1/projects', 'viewer'],
  ['GET', '/api/v1/projects/:id', 'viewer'],
  ['GET', '/api/v1/projects/:id/one-off?service=web', 'submitter'],
  ['POST', '/api/v1/projects/plan', 'submitter', { files: {} }],
  ['POST', '/api/v1/projects', 'submitter', { files: {} }],
  ['POST', '/api/v1/projects/:id/stop', 'submitter'],
  ['POST', '/api/v1/projects/:id/start', 'submitter'],
  ['POST', '/api/v1/projects/:id/restart', 'submitter'],
  ['DELETE', '/api/v1/projects/:id', 'submitter'],
  ['POST', '/api/v1/services/none/update', 'submitter', { change: {} }],
  ['POST', '/api/v1/services/none/scale', 'submitter', { replicas: 1 }],
  ['POST', '/api/v1/services/pull', 'submitter', { image: 'a', service: 'none' }],
  ['POST', '/api/v1/services/none/restart', 'submitter', {}],
  ['POST', '/api/v1/services/none/rollback/plan', 'submitter', {}],
  ['POST', '/api/v1/services/none/rollback', 'submitter', {}],
  ['POST', '/api/v1/services/none/stop', 'submitter', {}],
  ['POST', '/api/v1/services/none/start', 'submitter', {}],
  ['DELETE', '/api/v1/services/none', 'submitter'],
  ['GET', '/api/v1/certificates', 'viewer'],
  ['POST', '/api/v1/certificates', 'admin', { name: 'x', certificate_pem: 'x', key_pem: 'x' }],
  ['DELETE', '/api/v1/certificates/none', 'admin'],
  ['GET', '/api/v1/tasks/none/receipt', 'viewer'],
  ['GET', `/api/v1/receipts/${'0'.repeat(64)}`, 'viewer'],
  ['GET', '/api/v1/tasks/none/compare?with=none', 'viewer'],
  ['GET', '/api/v1/usage', 'viewer'],
  ['GET', '/api/v1/nodes/none/failure-plan', 'viewer'],
  ['GET', '/api/v1/pools', 'viewer'],
  ['GET', '/api/v1/pools/none', 'viewer'],
  ['POST', '/api/v1/pools', 'admin', { name: 'x', node: 'none' }],
  ['POST', '/api/v1/pools/none/pause', 'admin'],
  ['POST', '/api/v1/pools/none/resume', 'admin'],
  ['DELETE', '/api/v1/pools/none', 'admin'],
  [
    'POST',
    '/api/v1/packages/plan',
    'submitter',
    { caller: { directory: '/', env: {} }, paths: [], given: [], facts: [] },
  ],
  ['POST', '/api/v1/packages/versions', 'submitter', { spec: {} }],
  ['POST', '/api/v1/packages/upgrade', 'submitter', { spec: {} }],
  ['GET', '/api/v1/policies', 'viewer'],
  ['GET', '/api/v1/policies/none', 'viewer'],
  ['POST', '/api/v1/policies', 'admin', { name: 'x', source: 'x' }],
  ['POST', '/api/v1/policies/test', 'admin', { source: 'x' }],
  ['DELETE', '/api/v1/policies/none', 'admin'],
  ['POST', '/api/v1/nodes/none/price', 'admin', { price: 1 }],
  ['GET', '/api/v1/shares', 'viewer'],
  ['GET', '/api/v1/grants', 'viewer'],
  ['POST', '/api/v1/grants', 'submitter', { kind: 'secret', name: 'none', grantee: 'user:none' }],
  ['POST', '/api/v1/grants/accept', 'submitter', { kind: 'secret', name: 'none' }],
  [
    'POST',
    '/api/v1/grants/revoke',
    'submitter',
    { kind: 'secret', name: 'none', grantee: 'user:none' },
  ],
  ['GET', '/api/v1/secrets', 'viewer'],
  ['POST', '/api/v1/secrets', 'submitter', { name: 'x', value: 'x' }],
  ['DELETE', '/api/v1/secrets/none', 'submitter'],
  ['GET', '/api/v1/memory', 'viewer'],
  ['GET', '/api/v1/memory/search', 'viewer'],
  ['GET', '/api/v1/memory/nodes', 'viewer'],
  ['POST', '/api/v1/memory/access', 'submitter'],
  ['POST', '/api/v1/memory/regions', 'submitter', { size_bytes: 1 }],
  ['POST', '/api/v1/memory/regions/free', 'submitter', { handle: '0'.repeat(16) }],
  ['GET', '/api/v1/volumes', 'viewer'],
  ['DELETE', '/api/v1/volumes/none', 'submitter'],
  ['POST', '/api/v1/applications/none/move', 'submitter', { node: 'nothing' }],
  ['POST', '/api/v1/applications/none/backup', 'submitter', {}],
  ['DELETE', '/api/v1/applications/none/backup-settings', 'submitter'],
  ['GET', '/api/v1/applications/none/snapshots', 'submitter'],
  ['POST', '/api/v1/applications/none/restore', 'submitter', { node: 'nothing' }],
  ['POST', '/api/v1/applications/none/restore/plan', 'submitter', { node: 'nothing' }],
  ['POST', '/api/v1/backup-repositories/snapshots', 'submitter', { from: 'nothing' }],
  ['GET', '/api/v1/backup-repositories', 'submitter'],
  ['DELETE', '/api/v1/backup-repositories/none', 'submitter'],
  ['GET', '/api/v1/volumes/none/archive', 'submitter'],
  ['PUT', '/api/v1/volumes/none/archive?node=nothing', 'submitter'],
  ['GET', '/api/v1/replications', 'viewer'],
  ['GET', '/api/v1/application-backups', 'viewer'],
  ['POST', '/api/v1/applications/none/replication/acknowledge', 'submitter', {}],
  ['GET', '/api/v1/applications/none/replication', 'viewer'],
  ['POST', '/api/v1/applications/none/replication', 'submitter', {}],
  ['DELETE', '/api/v1/applications/none/replication', 'submitter'],
  ['POST', '/api/v1/applications/none/promote', 'submitter', {}],
  ['GET', '/api/v1/survival', 'viewer'],
  ['GET', '/api/v1/data-operations/none', 'viewer'],
  ['GET', '/api/v1/data-operations', 'viewer'],
  ['GET', '/api/v1/data-operations/none/wait', 'viewer'],
  ['POST', '/api/v1/data-operations/none/cancel', 'submitter', {}],
  ['GET', '/internal/volume-inputs/none', 'node'],
  ['GET', `/api/v1/tasks/${missing}/connect`, 'submitter'],
  ['GET', '/api/v1/keys', 'admin'],
  ['POST', '/api/v1/keys', 'admin', { name: 'x', role: 'viewer' }],
  ['GET', '/api/v1/keys/none/removal', 'admin'],
  ['DELETE', '/api/v1/keys/none', 'admin'],
  ['POST', '/api/v1/keys/none/limits', 'admin', { requests_per_minute: 60 }],
  ['GET', '/api/v1/users', 'admin'],
  ['POST', '/api/v1/users', 'admin', { name: 'x', role: 'viewer', password: 'x' }],
  ['POST', '/api/v1/users/none/role', 'admin', { role: 'viewer' }],
  ['POST', '/api/v1/users/none/password', 'admin', { password: 'long enough' }],
  ['POST', '/api/v1/users/none/unix-account', 'admin', { unix_account: null }],
  ['POST', '/api/v1/users/none/disabled', 'admin', { disabled: true }],
  ['POST', '/api/v1/users/none/limits', 'admin', { weight: 2 }],
  ['GET', '/api/v1/users/none/removal', 'admin'],
  ['DELETE', '/api/v1/users/none', 'admin'],
  ['GET', '/api/v1/session', 'authenticated'],
  ['DELETE', '/api/v1/session', 'guest'],
  ['GET', '/api/v1/sessions', 'guest'],
  ['DELETE', '/api/v1/sessions/none', 'guest'],
  ['POST', '/signout', 'guest'],
  ['GET', '/text/status', 'viewer'],
  ['GET', '/text/devices', 'viewer'],
  ['GET', '/text/tasks', 'viewer'],
  ['GET', '/text/gpus', 'viewer'],
  ['GET', '/text/logs', 'viewer'],
  ['GET', '/text/metrics', 'viewer'],
  ['GET', '/metrics', 'viewer'],
  ['GET', '/api/v1/audit', 'admin'],
  ['GET', '/api/v1/events', 'viewer'],
  ['GET', '/api/v1/requests/unknown/logs', 'admin'],
  ['GET', '/api/v1/devices', 'viewer'],
  ['GET', '/api/v1/cluster/status', 'viewer'],
  ['GET', '/retire-cluster/api/v1/cluster/metrics', 'viewer'],
  ['GET', '/retire-cluster/api/v1/devices/summary', 'viewer'],
  ['GET', '/retire-cluster/api/v1/devices/unknown', 'viewer'],
  ['GET', '/retire-cluster/api/v1/devices/unknown/status', 'viewer'],
  ['POST', '/retire-cluster/api/v1/devices/unknown/ping', 'viewer'],
  ['GET', '/retire-cluster/api/v1/tasks/types', 'viewer'],
  ['GET', '/retire-cluster/api/v1/tasks/statistics', 'viewer'],
  ['GET', `/retire-cluster/api/v1/tasks/${missing}/status`, 'viewer'],
  ['GET', `/retire-cluster/api/v1/tasks/${missing}/result`, 'viewer'],
  ['POST', '/retire-cluster/api/v1/tasks', 'submitter', { task_type: 'none' }],
  ['GET', '/retire-cluster/api/v1/cluster/status', 'viewer'],
  ['GET', '/retire-cluster/api/v1/cluster/health', 'viewer'],
  ['GET', '/retire-cluster/api/v1/devices', 'viewer'],
  ['GET', '/retire-cluster/api/v1/tasks', 'viewer'],
  ['GET', `/retire-cluster/api/v1/tasks/${missing}`, 'viewer'],
  ['POST', `/retire-cluster/api/v1/tasks/${missing}/cancel`, 'submitter'],
  ['POST', `/retire-cluster/api/v1/tasks/${missing}/retry`, 'submitter'],
  ['POST', '/api/v1/command', 'viewer', { command: 'version' }],
  ['GET', '/stream/devices?limit=0', 'viewer'],
  ['GET', '/stream/logs?limit=0', 'viewer'],
  ['GET', '/stream/events?limit=0', 'viewer'],
  ['GET', '/stream/nodes?limit=0', 'viewer'],
  ['GET', '/stream/node-list?limit=0', 'viewer'],
  ['GET', '/stream/tasks?limit=0', 'viewer'],
  ['GET', '/stream/jobs?limit=0', 'viewer'],
  ['GET', '/api/v1/alerts', 'viewer'],
  ['POST', '/api/v1/alerts/1/acknowledge', 'admin', {}],
  ['GET', '/api/v1/alerts/rules', 'viewer'],
  ['POST', '/api/v1/alerts/rules/gpu_hot', 'admin', { threshold: 80 }],
  ['DELETE', '/api/v1/alerts/rules/gpu_hot', 'admin'],
  ['GET', '/api/v1/alerts/silences', 'viewer'],
  ['POST', '/api/v1/alerts/silences', 'admin', { for_ms: 1000 }],
  ['DELETE', '/api/v1/alerts/silences/none', 'admin'],
  ['GET', '/api/v1/alerts/channels', 'viewer'],
  ['POST', '/api/v1/alerts/channels', 'admin', { kind: 'ntfy' }],
  ['DELETE', '/api/v1/alerts/channels/none', 'admin'],
  ['POST', '/api/v1/alerts/test', 'admin'],
  ['GET', '/text/alerts', 'viewer'],
  ['POST', '/api/v1/signin-links', 'user', {}],
  ['POST', '/api/v1/logins', 'admin', { user: 'none' }],
  ['POST', '/api/v1/user-invitations', 'admin or self', { name: 'invited' }],
  ['GET', '/api/v1/user-invitations', 'viewer'],
  ['GET', '/api/v1/user-invitations/none/removal', 'viewer'],
  ['DELETE', '/api/v1/user-invitations/none', 'viewer'],
  ['DELETE', '/api/v1/login', 'guest'],
  ['POST', '/api/v1/node/backup', 'local', { directory: '/b' }],
  ['POST', '/api/v1/node/shutdown', 'local', {}],
  ['POST', '/api/v1/node/restart', 'local', {}],
  ['GET', '/api/v1/node/ready', 'local'],
  ['GET', '/api/v1/node/removal', 'local'],
  ['POST', '/api/v1/node/leave', 'local', {}],
  ['GET', '/api/v1/node/self-test', 'local'],
  ['GET', '/api/v1/node/replicas', 'local'],
  ['GET', '/api/v1/node/replicas/none/output?stream=stdout', 'local'],
  ['GET', '/api/v1/node/lending', 'local'],
  ['POST', '/api/v1/node/lending', 'local', { is_on: true }],
  ['POST', '/api/v1/nodes/none/lending', 'admin', { is_on: true }],
  ['GET', '/api/v1/openapi.json', 'viewer'],
  ['POST', '/api/v1/commands', 'viewer', { argv: ['version'] }],
  ['GET', '/api/v1/attach?task=none', 'submitter'],
  ['GET', '/api/v1/attach?node=none', 'admin'],
  ['GET', '/internal/removal', 'node'],
  ['GET', '/internal/controller', 'node'],
  ['GET', '/internal/terminals/none', 'node'],
  ['GET', '/internal/connections/none', 'node'],
  ['POST', '/internal/streams/none', 'node'],
  ['GET', `/internal/tasks/${missing}/stdin?attempt=1`, 'node'],
  ['POST', `/internal/blobs/${hash}/source`, 'node'],
  ['GET', `/internal/tasks/${missing}/image?attempt=1`, 'node'],
  ['POST', '/api/v1/node/promote', 'local', {}],
  ['GET', '/api/v1/nodes/nothing/upgrade', 'viewer'],
  ['POST', '/api/v1/nodes/nothing/upgrade', 'admin', {}],
  ['GET', '/internal/backups/none', 'node'],
  ['GET', '/api/v1/controller-backups', 'viewer'],
  ['POST', '/api/v1/controller-backups', 'admin', {}],
  ['POST', '/api/v1/recovery-key', 'admin', {}],
  ['POST', '/api/v1/recovery-key/rotate', 'admin', {}],
  ['GET', '/api/v1/controllers', 'viewer'],
  ['POST', '/api/v1/controllers', 'admin', { nodes: ['nothing'] }],
  ['DELETE', '/api/v1/controllers/nothing', 'admin'],
  ['POST', '/api/v1/controllers/nothing/transfer', 'admin', {}],
  ['GET', '/api/v1/ca', 'viewer'],
  // The overlap is invalid, so the CA is not rotated and later requests still work.
  ['POST', '/api/v1/ca', 'admin', { overlap_ms: 1e12 }],
  ['DELETE', '/api/v1/ca/previous', 'admin'],
  // Must be last, because it removes the node from the cluster.
  ['POST', '/internal/leave', 'node'],
];

/** A kind of caller, and the column of the matrix that applies to it. */
interface CallerKind {
  readonly name: string;
  readonly counts: ApiRole | 'nobody' | 'out of scope' | 'node' | 'local';
  readonly via?: TestClient;
  /** Called for each request, because some requests end the caller's session. */
  credentials?(): TestCall | Promise<TestCall>;
}

async function callerKinds(): Promise<readonly CallerKind[]> {
  const { keys, users } = cluster.modules.accounts;
  await users.create({ name: 'sam', role: 'submitter', password: 'a long password' }, commitWith());
  await users.create({ name: 'gus', role: 'guest' }, commitWith());
  const withKey = async (name: string, role: ApiRole, fields: object = {}) => {
    const { key } = await keys.create({ name, role, expiresInMs: null, ...fields }, commitWith());
    return () => ({ key });
  };
  const withSession = (user: string) => async () => {
    const origin = { source: '127.0.0.1', agent: null };
    const holder = { user };
    const { secret } = await cluster.sessions.create(holder, 600_000, origin, commitWith());
    const cookie = `${sessionCookieName}=${secret}`;
    return { headers: { cookie, 'sec-fetch-site': 'same-origin' } };
  };
  const forwarding = (source: string) => () => ({
    headers: { 'x-muster-forwarded-for': source },
  });
  const as = ({ credentials }: JoinedNode) =>
    autoClose(new TestClient(cluster.apiServer, credentials));
  const worker = as(await cluster.join('forwarder'));
  const standby = as(await cluster.joinStandby('standby'));
  const ofRoles = apiRoles.map(async (role) => ({
    name: `key of a ${role}`,
    counts: role,
    credentials: await withKey(`matrix-${role}`, role),
  }));
  const scoped = await withKey('chat', 'admin', { scopes: ['gateway'] });
  return [
    { name: 'anonymous client', counts: 'nobody' },
    ...(await Promise.all(ofRoles)),
    {
      name: 'login',
      counts: 'submitter',
      credentials: async () => ({ key: await cluster.login('sam') }),
    },
    { name: 'key for the gateway', counts: 'out of scope', credentials: scoped },
    {
      name: 'password session',
      counts: 'submitter',
      credentials: withSession('sam'),
    },
    { name: 'link of a guest', counts: 'guest', credentials: withSession('gus') },
    { name: 'link of an admin', counts: 'admin', credentials: withSession('owner') },
    { name: 'root on a worker', counts: 'nobody', via: worker, credentials: forwarding('local') },
    { name: 'root on a standby', counts: 'admin', via: standby, credentials: forwarding('local') },
    { name: 'node', counts: 'node', via: as(await cluster.join('matrix')) },
    {
      name: 'local socket',
      counts: 'local',
      via: autoClose(new TestClient(`${cluster.home}/muster.sock`)),
    },
  ];
}

function mayCall(needs: string, { name, counts }: CallerKind): boolean {
  if (needs === 'user') return !/^(key|node)/.test(name);
  if (counts === 'out of scope') return false;
  if (needs === 'authenticated') return true;
  if (counts === 'node') return needs === 'node' || needs.endsWith('+node');
  if (counts === 'local') return needs !== 'node';
  const needed = apiRoles.findIndex((role) => role === needs.replace(/\+node| or self/, ''));
  return needed >= 0 && apiRoles.findIndex((role) => role === counts) >= needed;
}

test('every route admits exactly the callers with the required role', async () => {
  const kinds = await callerKinds();
  const unexpected: string[] = [];
  for (const [method, path, needs, json] of routes) {
    for (const [column, kind] of kinds.entries()) {
      // The first caller to create a service or secret owns its name.
      const isNamed = method === 'POST' && /\/(services|secrets)$/.test(path);
      const body = isNamed ? { ...Object(json), name: `x${column}` } : json;
      const options = {
        ...(await kind.credentials?.()),
        ...(body !== undefined && { json: body }),
      };
      const { status, text } = await (kind.via ?? client).call(method, path, options);
      const isUpgrade = kind.name === 'root on a worker' && path.startsWith('/api/v1/executables/');
      const refusal =
        kind.counts === 'nobody' && !isUpgrade ? 401 : mayCall(needs, kind) ? null : 403;
      const isExpected =
        refusal === null ? status < 500 && ![401, 403].includes(status) : status === refusal;
      if (!isExpected) unexpected.push(`${kind.name} ${method} ${path}: ${status} ${text}`);
    }
  }
  assert.deepEqual(unexpected, []);
});

/** How the OpenAPI document describes each requirement. */
const documented: Readonly<Record<string, RegExp>> = {
  'admin or self': /^Requires the `viewer` role/,
  user: /^Requires any role/,
  guest: /^Requires any role, including `guest`\./,
  viewer: /^Requires the `viewer` role\./,
  submitter: /^Requires the `submitter` role[. ]/,
  'submitter+node': /^Requires the `submitter` role or a node certificate\./,
  'viewer+node': /^Requires the `viewer` role or a node certificate\./,
  'admin+node': /^Requires the `admin` role or a node certificate\./,
  admin: /^Requires the `admin` role[.,]/,
  node: /^Requires a node certificate/,
  local: /^Requires the local socket/,
  authenticated: /^Requires any valid credential/,
};

test('the matrix covers every documented route, with the documented role', async () => {
  const pattern = (path: string) => new RegExp(`^${path.replace(/\{[^}]+\}/g, '[^/]+')}(\\?.*)?$`);
  for (const { method, path, description } of await documentedRoutes(
    client,
    await cluster.key('viewer'),
  )) {
    if (description.startsWith('Public')) continue;
    const listed = routes.find(([endpoint, url]) => endpoint === method && pattern(path).test(url));
    assert.ok(listed, `${method} ${path} is not in the matrix`);
    assert.match(description, documented[listed[2]] ?? /none/, `${method} ${path}`);
  }
});

test('public routes need no authentication and ignore credentials', async () => {
  for (const path of [
    '/health',
    '/ready',
    '/ca.pem',
    '/ca.crt',
    '/ca-history.pem',
    '/assets/page.css',
  ]) {
    const response = await client.call('GET', path, { key: 'mk1_nonsense' });
    assert.equal(response.status, 200, path);
  }
  const { text } = await client.call('GET', '/ca.pem');
  assert.equal(text, cluster.caPem);
});

test('a key works as Bearer and as X-API-Key, and not in the query', async () => {
  const key = await cluster.key('viewer');
  const path = '/api/v1/cluster';
  assert.equal((await client.call('GET', path, { key })).status, 200);
  assert.equal((await client.call('GET', path, { headers: { 'x-api-key': key } })).status, 200);
  assert.equal((await client.call('GET', `${path}?key=${key}`)).status, 401);
  const basic = await client.call('GET', path, { headers: { authorization: 'Basic eDp5' } });
  assert.equal(basic.status, 401);
  assert.match(basic.text, /Bearer KEY/);
});

test('a removed key is rejected immediately', async () => {
  const admin = await cluster.key('admin');
  const created = await client.call('POST', '/api/v1/keys', {
    key: admin,
    json: { name: 'gone', role: 'viewer' },
  });
  assert.equal(created.status, 201);
  const { key } = created.json.data as { key: string };
  assert.equal((await client.call('GET', '/api/v1/cluster', { key })).status, 200);
  assert.equal((await client.call('DELETE', '/api/v1/keys/gone', { key: admin })).status, 200);
  const rejected = await client.call('GET', '/api/v1/cluster', { key });
  assert.equal(rejected.status, 401);
  assert.ok(!rejected.text.includes(key));
});

test('five invalid keys throttle an address for 30 seconds, but a valid key still works', async (t) => {
  const clock = new ManualClock();
  const throttling = await testCluster({ clock });
  const caller = new TestClient(throttling.apiServer);
  t.after(async () => {
    await caller.close();
    await throttling.stop();
  });
  const bad = `mk1_${'a'.repeat(26)}_${'b'.repeat(8)}_${'c'.repeat(32)}`;
  const attempt = () => caller.call('GET', '/api/v1/cluster', { key: bad });
  for (let i = 0; i < 5; i++) assert.equal((await attempt()).status, 401);
  const slow = await attempt();
  assert.equal(slow.status, 429);
  assert.equal(slow.json['error_code'], 'RESOURCE_EXHAUSTED');
  assert.equal(slow.headers['retry-after'], '30');
  const good = await throttling.key('viewer');
  assert.equal((await caller.call('GET', '/api/v1/cluster', { key: good })).status, 200);
  clock.advance(30_000);
  assert.equal((await attempt()).status, 401);
});

test('a scoped key can use only the routes in its scopes, whatever its role', async () => {
  const admin = await cluster.key('admin');
  const created = await client.call('POST', '/api/v1/keys', {
    key: admin,
    json: { name: 'scoped', role: 'admin', scopes: ['tasks', 'text'] },
  });
  const { key, scopes } = created.json.data as { key: string; scopes: readonly string[] };
  assert.deepEqual(scopes, ['tasks', 'text']);
  const status = async (method: string, path: string, json?: unknown) =>
    (await client.call(method, path, { key, ...(json !== undefined && { json }) })).status;
  assert.equal(await status('GET', '/api/v1/tasks'), 200);
  assert.equal(await status('POST', '/api/v1/tasks', spec), 201);
  assert.equal(await status('GET', `/api/v1/blobs/${hash}`), 404);
  assert.equal(await status('GET', '/text/status'), 200);
  for (const path of ['/api/v1/nodes', '/api/v1/status', '/metrics', '/api/v1/keys']) {
    assert.equal(await status('GET', path), 403, path);
  }
  assert.equal(await status('POST', '/api/v1/signin-links', {}), 403);
  assert.equal(await status('POST', '/api/v1/keys', { name: 'more', role: 'admin' }), 403);
  const unknown = { name: 'odd', role: 'viewer', scopes: ['everything'] };
  assert.equal(
    (await client.call('POST', '/api/v1/keys', { key: admin, json: unknown })).status,
    400,
  );
});

test('a key is rejected as soon as it expires', async (t) => {
  const clock = new ManualClock();
  const aging = await testCluster({ clock });
  const caller = new TestClient(`${aging.home}/muster.sock`);
  const remote = new TestClient(aging.apiServer);
  t.after(async () => {
    await caller.close();
    await remote.close();
    await aging.stop();
  });
  const json = { name: 'short', role: 'viewer', expires_in_ms: 60_000 };
  const created = await caller.call('POST', '/api/v1/keys', { json });
  const { key } = created.json.data as { key: string };
  clock.advance(59_999);
  assert.equal((await remote.call('GET', '/api/v1/cluster', { key })).status, 200);
  clock.advance(1);
  assert.equal((await remote.call('GET', '/api/v1/cluster', { key })).status, 401);
});

async function signIn(role: ApiRole = 'admin'): Promise<string> {
  const key = await cluster.login(role, role);
  const created = await client.call('POST', '/api/v1/signin-links', { key, json: {} });
  const { url } = created.json.data as { url: string };
  const response = await client.call('GET', new URL(url).pathname + new URL(url).search);
  assert.equal(response.status, 303);
  assert.equal(response.headers['location'], '/');
  const cookie = String(response.headers['set-cookie']);
  assert.match(
    cookie,
    /^__Host-muster_session=[\w-]{43}; Max-Age=28800; Path=\/; HttpOnly; Secure; SameSite=Strict$/,
  );
  return cookie.split(';')[0] ?? '';
}

test('a sign-in link can be used only once', async () => {
  const key = await cluster.login('owner');
  const created = await client.call('POST', '/api/v1/signin-links', { key, json: {} });
  const { pathname, search } = new URL((created.json.data as { url: string }).url);
  assert.equal((await client.call('HEAD', pathname + search)).status, 405);
  const first = await client.call('GET', pathname + search);
  assert.equal(first.status, 303);
  const second = await client.call('GET', pathname + search);
  assert.equal(second.status, 401);
  assert.match(second.text, /sign-in link is invalid or has expired/);
  const cookie = String(first.headers['set-cookie']).split(';')[0] ?? '';
  assert.equal((await client.call('GET', '/api/v1/cluster', { cookie })).status, 200);
  assert.equal((await client.call('GET', '/api/v1/cluster', { cookie: `${cookie}x` })).status, 401);
});

test('only one of several concurrent uses of a sign-in link succeeds', async () => {
  const { secret } = await cluster.sessions.createLink({ user: 'owner' }, audit);
  const responses = await Promise.all(
    [1, 2, 3].map(() => client.call('GET', `/signin?token=${secret}`)),
  );
  assert.deepEqual(responses.map(({ status }) => status).toSorted(), [303, 401, 401]);
});

test('a sign-in link creates a session with the role of its user', async () => {
  const cookie = await signIn('viewer');
  const headers = { origin: `https://127.0.0.1:${cluster.apiServer.port}` };
  const response = await client.call('POST', '/api/v1/tasks', { cookie, headers, json: spec });
  assert.equal(response.status, 403);
});

test('cross-site requests with a session cookie cannot change anything', async () => {
  const cookie = await signIn();
  const own = `https://127.0.0.1:${cluster.apiServer.port}`;
  const post = (headers: Record<string, string>) =>
    client.call('POST', '/api/v1/tasks', { cookie, headers, json: spec });
  assert.equal((await post({ origin: own })).status, 201);
  assert.equal((await post({ 'sec-fetch-site': 'same-origin' })).status, 201);
  assert.equal((await post({ origin: own, 'sec-fetch-site': 'same-origin' })).status, 201);
  const rejected: Record<string, string>[] = [
    {},
    { origin: 'https://evil.example' },
    { origin: 'null' },
    { origin: own.replace('https', 'http') },
    { origin: `${own}.evil.example` },
    { 'sec-fetch-site': 'cross-site' },
    { 'sec-fetch-site': 'same-site' },
    { 'sec-fetch-site': 'none' },
    { origin: own, 'sec-fetch-site': 'cross-site' },
  ];
  for (const headers of rejected) {
    const response = await post(headers);
    assert.equal(response.status, 403, JSON.stringify(headers));
    assert.equal(response.json['error_code'], 'PERMISSION_DENIED');
  }
  // No response has CORS headers that would let another origin read it.
  const read = await client.call('GET', '/api/v1/cluster', {
    cookie,
    headers: { origin: 'https://evil.example' },
  });
  assert.equal(read.headers['access-control-allow-origin'], undefined);
  const preflight = await client.call('OPTIONS', '/api/v1/tasks', {
    headers: { origin: 'https://evil.example', 'access-control-request-method': 'POST' },
  });
  assert.equal(preflight.headers['access-control-allow-origin'], undefined);
});

test('a removed node is rejected even on an existing connection', async () => {
  const joined = await cluster.join('leaver');
  const node = autoClose(new TestClient(cluster.apiServer, joined.credentials));
  assert.equal((await node.call('GET', `/api/v1/blobs/${hash}`)).status, 404);
  const key = await cluster.key('admin');
  const removed = await client.call('DELETE', '/api/v1/nodes/leaver', { key });
  assert.equal(removed.status, 200);
  assert.equal((removed.json.data as { state: string }).state, 'removed');
  const rejected = await node.call('GET', `/api/v1/blobs/${hash}`);
  assert.equal(rejected.status, 401);
  assert.match(rejected.text, /not a member of the cluster/);
});

test('a certificate from another cluster is rejected with the reason', async () => {
  const { authority } = await testAuthority();
  const foreignNode = await testNode(authority);
  const caller = autoClose(
    new TestClient(cluster.apiServer, {
      keyPem: foreignNode.keyPem,
      certificatePem: foreignNode.certificate.pem,
      caPem: authority.certificatePem,
    }),
  );
  const rejected = await caller.call('GET', `/api/v1/blobs/${hash}`);
  assert.equal(rejected.status, 401);
  assert.match(rejected.text, /does not belong to this cluster/);
  const key = await cluster.key('admin');
  assert.equal((await caller.call('GET', `/api/v1/blobs/${hash}`, { key })).status, 404);
});

test('forwarding headers are ignored without a node certificate', async () => {
  const headers = { 'x-muster-forwarded-for': 'local' };
  assert.equal((await client.call('GET', '/api/v1/keys', { headers })).status, 401);
  const key = await cluster.key('viewer');
  assert.equal((await client.call('GET', '/api/v1/keys', { key, headers })).status, 403);
});

test('a forwarded anonymous request does not get the permissions of the node', async () => {
  const joined = await cluster.join('passer');
  const node = autoClose(new TestClient(cluster.apiServer, joined.credentials));
  const headers = { 'x-muster-forwarded-for': '192.0.2.7' };
  assert.equal((await node.call('GET', `/api/v1/blobs/${hash}`, { headers })).status, 401);
  assert.equal((await node.call('POST', '/internal/streams/x', { headers })).status, 401);
});

test('a node cannot evade throttling by forging the names of other forwarders', async () => {
  const { credentials } = await cluster.join('rogue');
  const node = autoClose(new TestClient(cluster.apiServer, credentials));
  const guess = async (attempt: number) => {
    const headers = { 'x-muster-forwarded-for': `192.0.2.${attempt} via nas-${attempt}` };
    return (await node.call('GET', '/api/v1/status', { key: 'wrong', headers })).status;
  };
  const responses = await Promise.all(Array.from({ length: 30 }, (_, attempt) => guess(attempt)));
  assert.ok(responses.includes(429), responses.join(' '));
});

test('the audit log records the actor, action, source and result, including denials', async () => {
  const admin = await cluster.key('admin');
  const viewer = await cluster.key('viewer');
  await client.call('POST', '/api/v1/keys', {
    key: admin,
    json: { name: 'audited', role: 'viewer' },
  });
  await client.call('POST', '/api/v1/keys', {
    key: admin,
    json: { name: 'audited', role: 'viewer' },
  });
  await client.call('DELETE', '/api/v1/keys/audited', { key: viewer });
  const { json } = await client.call('GET', '/api/v1/audit?page_size=3', { key: admin });
  const lines = json.data as {
    action: string;
    subject: string;
    source: string;
    result: string;
    actor: string;
    details: string | null;
  }[];
  assert.deepEqual(
    lines.map(({ action, subject, result, source }) => [action, subject, result, source]),
    [
      ['key.remove', 'audited', 'denied', '127.0.0.1'],
      ['key.create', 'audited', 'failed', '127.0.0.1'],
      ['key.create', 'audited', 'ok', '127.0.0.1'],
    ],
  );
  assert.match(lines[0]?.actor ?? '', /^key:viewer-/);
  assert.match(lines[1]?.details ?? '', /^CONFLICT/);
});
