/** Handlers for the `keys`, `audit`, `users` and `sessions` commands. */

import type { AuditView } from '../../cluster/accounts/api/audit.ts';
import type { CreatedKeyView, KeyView } from '../../cluster/accounts/api/keys.ts';
import type { SessionView } from '../../cluster/accounts/api/sessions.ts';
import type { UserView } from '../../cluster/accounts/api/users.ts';
import {
  type ApiRole,
  type Scope,
  type WorkOfRemovedUser,
  workOfRemovedUser,
} from '../../domain/roles.ts';
import { counted } from '../../lib/counted-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import { type Cli, changing, listing } from '../cli.ts';
import { canPrompt, promptLine, readNewPassword, readOwnPassword } from '../prompt.ts';
import { confirmRemoval, noteRemoval, type RemovalFlags } from '../removal.ts';
import { type Fields, fieldsText, fromNow, viewOf, yesNo } from '../render/column.ts';

type Arguments = readonly string[];
const auditLimit = 50;

const limit = (value: number | 'all') => (value === 'all' ? null : value);

export async function createKey(
  cli: Cli,
  _: Arguments,
  options: LimitFlags & {
    name: string;
    role: ApiRole;
    scope?: readonly Scope[];
    expires?: number;
  },
): Promise<void> {
  const { name, role, scope, expires, rateLimit } = options;
  const key = await cli.request('POST /keys', {
    name,
    role,
    ...(scope && { scopes: scope }),
    ...(rateLimit !== undefined && { requests_per_minute: limit(rateLimit) }),
    ...(expires === undefined ? {} : { expires_in_ms: expires }),
  });
  const view = viewOf<CreatedKeyView>('key', { key: {}, ...keyFields });
  await cli.showChange(
    view,
    key,
    `created the ${role} key ${name}; save it now, because it will not be shown again`,
  );
  if (!cli.isForPeople) return;
  await cli.out.write(`${printable(key.key)}\n`);
  if (role === 'admin')
    await cli.note(
      'an admin key that can run work can become root on managed nodes, even with --scope; a submitter key cannot',
    );
}

export async function limitKey(
  cli: Cli,
  [id = '']: Arguments,
  { rateLimit }: LimitFlags,
): Promise<void> {
  if (rateLimit === undefined) {
    throw new MusterError('INVALID_ARGUMENT', 'no limit specified', {
      suggestion: `specify one: muster keys limit ${id} --rate-limit 600`,
    });
  }
  const input = { id, requests_per_minute: limit(rateLimit) };
  const effect =
    rateLimit === 'all'
      ? 'has no rate limit'
      : `may send ${counted(rateLimit, 'request')} per minute`;
  await cli.showChange(
    keyView,
    await cli.request('POST /keys/:id/limits', input),
    `the key ${id} ${effect}`,
  );
}

export async function showAudit(
  cli: Cli,
  _: Arguments,
  options: { limit?: number },
): Promise<void> {
  const lines = await (await cli.client()).first('GET /audit', {}, options.limit ?? auditLimit);
  await cli.showList(auditView, lines.items, 'the audit log is empty');
}

const rateLimitField = {
  title: 'requests/min',
  as: String,
  none: 'all',
  align: 'right',
  isDroppable: true,
} as const;

const keyFields: Fields<KeyView> = {
  id: {},
  name: { mayShrink: true },
  role: {},
  scopes: {
    title: 'scopes',
    value: (key) => key.scopes?.join(' ') ?? null,
    as: (all) => all.join(' '),
    none: 'all',
  },
  requests_per_minute: rateLimitField,
  created_at: {},
  expires_at: { title: 'expires', as: fromNow, none: 'never' },
  user: [],
  acts_as: { title: 'acts as', isDroppable: true },
};
const keyView = viewOf<KeyView>('id', keyFields);

const auditView = viewOf<AuditView>('at', {
  at: {},
  actor: { mayShrink: true },
  action: {},
  subject: { mayShrink: true },
  source: {},
  result: { tone: (line) => (line.result === 'ok' ? 'plain' : 'danger') },
  details: { mayShrink: true },
  request_id: { title: 'request' },
});

export const listKeys = listing(
  keyView,
  (cli) => cli.request('GET /keys'),
  'no API keys; create one with: muster keys create',
);

export async function removeKey(
  cli: Cli,
  [id = '']: Arguments,
  flags: RemovalFlags,
): Promise<number> {
  const removal = await cli.request('GET /keys/:id/removal', { id });
  if ((await confirmRemoval(cli, removal, flags)) === null) return 1;
  const key = await cli.request('DELETE /keys/:id', { id });
  await cli.showChange(keyView, key, `revoked the key ${key.name}`);
  return 0;
}

export async function createUser(
  cli: Cli,
  [name = '']: Arguments,
  { role }: { role: ApiRole },
): Promise<void> {
  const client = await cli.client();
  const password = await readNewPassword(cli);
  await cli.showChange(
    userView,
    await client.request('POST /users', { name, role, password }),
    `created the user ${name} with the ${role} role`,
  );
}

export async function setPassword(cli: Cli, [given]: Arguments): Promise<void> {
  const { user, has_password: hasPassword } = await cli.request('GET /session');
  const name = given ?? user;
  if (!name) {
    throw new MusterError('INVALID_ARGUMENT', 'you are not signed in as a user', {
      suggestion: 'name the user: muster users passwd NAME',
    });
  }
  // Require the current password, so that a stolen API key or session cannot lock out the owner.
  const { current, password } =
    user === name && hasPassword
      ? await readOwnPassword(cli)
      : { current: undefined, password: await readNewPassword(cli) };
  const input = { name, password, current_password: current };
  await cli.showChange(
    userView,
    await cli.request('POST /users/:name/password', input),
    `changed the password of ${name}`,
  );
}

export async function setRole(cli: Cli, [name = '', role = '']: Arguments): Promise<void> {
  // The node validates the role, like every other argument.
  const input = role as ApiRole;
  await cli.showChange(
    userView,
    await cli.request('POST /users/:name/role', { name, role: input }),
    `${name} now has the ${role} role`,
  );
}

export async function linkUser(cli: Cli, [name = '', account = name]: Arguments): Promise<void> {
  await setUnixAccount(cli, name, account, `linked ${name} to the Unix account ${account}`);
}

export async function unlinkUser(cli: Cli, [name = '']: Arguments): Promise<void> {
  await setUnixAccount(cli, name, null, `${name} is no longer linked to a Unix account`);
}

async function setUnixAccount(cli: Cli, name: string, account: string | null, summary: string) {
  const user = await cli.request('POST /users/:name/unix-account', { name, unix_account: account });
  await cli.showChange(userView, user, summary);
  if (user.remaining_keys.length > 0)
    await cli.note(
      `these logins and API keys may have been created with the former Unix password, and stay valid: ${printable(user.remaining_keys.join(', '))}; revoke each with: muster keys remove NAME`,
    );
}

export const setDisabled =
  (disabled: boolean) =>
  async (cli: Cli, [name = '']: Arguments): Promise<void> => {
    await cli.showChange(
      userView,
      await cli.request('POST /users/:name/disabled', { name, disabled }),
      `${disabled ? 'disabled' : 'enabled'} the user ${name}`,
    );
  };

type LimitFlags = Partial<
  Record<'maxRunning' | 'maxCpus' | 'maxMemory' | 'maxGpus' | 'rateLimit', number | 'all'>
>;

export async function limitUser(
  cli: Cli,
  [name = '']: Arguments,
  {
    weight,
    maxRunning,
    maxCpus,
    maxMemory,
    maxGpus,
    rateLimit,
    hostNetwork,
  }: LimitFlags & { readonly weight?: number; readonly hostNetwork?: boolean },
): Promise<void> {
  const limits = {
    ...(weight !== undefined && { weight }),
    ...(maxRunning !== undefined && { max_running: limit(maxRunning) }),
    ...(maxCpus !== undefined && { max_cpus: limit(maxCpus) }),
    ...(maxMemory !== undefined && { max_memory_bytes: limit(maxMemory) }),
    ...(maxGpus !== undefined && { max_gpus: limit(maxGpus) }),
    ...(hostNetwork !== undefined && { host_network: hostNetwork }),
    ...(rateLimit !== undefined && { requests_per_minute: limit(rateLimit) }),
  };
  if (Object.keys(limits).length === 0) {
    throw new MusterError('INVALID_ARGUMENT', 'no limit specified', {
      suggestion: `specify at least one: muster users limit ${name} --weight 2 --max-running 20`,
    });
  }
  const user = await cli.request('POST /users/:name/limits', { name, ...limits });
  const changed = fieldsText(userView, user, Object.keys(limits));
  await cli.showChange(userView, user, `changed the limits of ${name} (${changed})`);
}

const userView = viewOf<UserView>('name', {
  name: {},
  role: {},
  disabled: { as: yesNo },
  weight: { align: 'right' },
  max_running: { title: 'max running', as: String, none: 'all', align: 'right' },
  max_cpus: { title: 'max CPUs', as: String, none: 'all', align: 'right', isDroppable: true },
  max_memory_bytes: {
    title: 'max memory',
    as: formatSize,
    none: 'all',
    align: 'right',
    isDroppable: true,
  },
  max_gpus: { title: 'max GPUs', as: String, none: 'all', align: 'right', isDroppable: true },
  requests_per_minute: rateLimitField,
  host_network: { title: 'host network', as: yesNo, isDroppable: true },
  sessions: { align: 'right' },
  created_at: {},
  issuer: { title: 'single sign-on' },
  unix_account: { title: 'Unix account', isDroppable: true },
  password_changed_at: { title: 'password changed' },
});

export const listUsers = listing(userView, (cli) => cli.request('GET /users'), 'no users');

/** Removes a user. If the user has active work and `--work` is absent, prompts for what to do with it. */
export async function removeUser(
  cli: Cli,
  [name = '']: Arguments,
  flags: RemovalFlags & { readonly work?: WorkOfRemovedUser },
): Promise<number> {
  const preview = await cli.request('GET /users/:name/removal', { name });
  const active = preview.stops.filter(({ kind }) => kind === 'work');
  const others = { ...preview, stops: preview.stops.filter(({ kind }) => kind !== 'work') };
  let { work } = flags;
  if (work === undefined && active.length > 0) {
    // Without a terminal, the controller's refusal lists the work.
    if (canPrompt(cli)) {
      await noteRemoval(cli, preview);
      const answer = await promptLine('Stop this work, or keep it running? [stop/keep] ');
      work = workOfRemovedUser.find((one) => one === answer.toLowerCase());
      if (work === undefined)
        return await cli.note('cancelled; no changes were made').then(() => 1);
    }
  } else {
    const removal =
      work === 'keep' ? { ...others, remains: [...active, ...preview.remains] } : preview;
    if ((await confirmRemoval(cli, removal, flags)) === null) return 1;
  }
  const user = await cli.request('DELETE /users/:name', { name, work });
  await cli.showChange(userView, user, `removed the user ${name}`);
  return 0;
}

const sessionView = viewOf<SessionView>('id', {
  id: {},
  user: { mayShrink: true },
  role: {},
  source: {},
  created_at: {},
  expires_at: { title: 'expires', as: fromNow },
  agent: { title: 'browser', mayShrink: true },
  is_current: [],
});

export const listSessions = listing(
  sessionView,
  (cli) => cli.request('GET /sessions'),
  'no active sessions',
);
export const endSession = changing(
  sessionView,
  (cli, id) => cli.request('DELETE /sessions/:id', { id }),
  ({ id, user }) => `ended the session ${id} of ${user}`,
);
