/** Handlers for `invite`, `invites` and `uninvite`, of both nodes and users. */

import type { InvitationView, JoinCodeView } from '../../cluster/membership/enrolment/api.ts';
import type { NodeRole } from '../../domain/nodes/node-roles.ts';
import type { ApiRole } from '../../domain/roles.ts';
import { toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { type Cli, listing } from '../cli.ts';
import { requireConfirmation } from '../prompt.ts';
import { confirmRemoval, type RemovalFlags } from '../removal.ts';
import { fromNow, viewOf } from '../render/column.ts';

type Arguments = readonly string[];

const commandFields = {
  curl: 'install_command',
  wget: 'wget_command',
  windows: 'powershell_command',
} as const;

interface InviteOptions {
  readonly ttl?: number;
  readonly address?: string;
  readonly for?: keyof typeof commandFields;
}

export async function inviteNode(
  cli: Cli,
  [name]: Arguments,
  options: InviteOptions & {
    role?: readonly NodeRole[];
    gateway?: boolean;
    lent?: boolean;
    login?: boolean;
  },
): Promise<void> {
  const { ttl, address, role, gateway, lent, login } = options;
  const input = { name, ttl_ms: ttl, address, roles: role, gateway, lent, login };
  await showInvitation(cli, await cli.request('POST /join/codes', input), options);
}

export async function inviteUser(
  cli: Cli,
  [name = '']: Arguments,
  options: InviteOptions & { role?: ApiRole },
): Promise<void> {
  const input = { name, ttl_ms: options.ttl, address: options.address, role: options.role };
  await showInvitation(cli, await cli.request('POST /user-invitations', input), options);
}

/** Only the line goes to standard output, so that a script can pass it on. */
async function showInvitation(
  cli: Cli,
  created: JoinCodeView,
  options: InviteOptions,
): Promise<void> {
  if (cli.format !== 'table' || cli.quiet) return await cli.showOne(createdView, created);
  const { id, kind, user, summary, expires_at: expiresAt } = created;
  if (created.creates_user) await cli.note(`Created the user ${printable(user ?? '')}.`);
  const shell = options.for === 'windows' ? 'PowerShell' : 'a shell';
  await cli.note(`${printable(summary)}\nPaste this line into ${shell} on that machine:\n`);
  await cli.out.write(`${printable(created[commandFields[options.for ?? 'curl']])}\n`);
  if (created.link)
    await cli.note(
      `\nOr open this link in a browser, and choose a password:\n\n${printable(created.link)}`,
    );
  await cli.note(
    `\nIt works once, and expires ${fromNow(expiresAt, Date.now())}. To revoke it: muster ${kind === 'user' ? 'users' : 'nodes'} uninvite ${id}`,
  );
  if (kind === 'managed' && user === null)
    await cli.note(
      'To sign in there too, add --login. For another person’s machine, use NAME --lent.',
    );
}

const expires = { title: 'expires', as: fromNow };
const createdView = viewOf<
  Pick<JoinCodeView, 'id' | 'kind' | 'user' | 'code' | 'install_command' | 'link' | 'expires_at'>
>('code', {
  id: {},
  kind: {},
  user: {},
  code: {},
  install_command: {},
  expires_at: expires,
  link: {},
});
const invitationView = viewOf<InvitationView>('id', {
  id: {},
  kind: {},
  name: { title: 'node', value: ({ node, name }) => node ?? name },
  user: {},
  creates_user: [],
  node_id: [],
  node: [],
  is_node_removed: [],
  roles: { value: ({ roles }) => roles.join(' ') },
  created_at: {},
  expires_at: expires,
  used_from: { title: 'used from' },
});

export const listNodeInvitations = listing(
  invitationView,
  (cli) => cli.request('GET /join/codes'),
  'no invitations; create one with: muster nodes invite',
);
export const listUserInvitations = listing(
  invitationView,
  (cli) => cli.request('GET /user-invitations'),
  'no invitations; create one with: muster users invite NAME',
);

function revoking(path: '/join/codes/:id' | '/user-invitations/:id') {
  return async (cli: Cli, [id = '']: Arguments, flags: RemovalFlags): Promise<number> => {
    const route = `DELETE ${path}` as const;
    const revoked = await cli.request(route, { id }).catch(async (error: unknown) => {
      const { code, message } = toMusterError(error);
      if (code !== 'CONFLICT') throw error;
      await cli.note(
        `${printable(message)}; revoking it removes the node, login, password or user that it created`,
      );
      const removal = await cli.request(`GET ${path}/removal`, { id });
      const acceptance = await confirmRemoval(cli, removal, { ...flags, yes: true });
      const isRefused = removal.loses.length > 0 && !flags.acceptLoss;
      const why = 'revoking a used invitation requires confirmation';
      if (!flags.yes && !isRefused && !(await requireConfirmation(cli, why))) return undefined;
      return await cli.request(route, { id, undo: true, ...acceptance });
    });
    if (revoked === undefined) return 1;
    await cli.showChange(invitationView, revoked, `revoked the invitation ${revoked.id}`);
    return 0;
  };
}

export const uninviteNode = revoking('/join/codes/:id');
export const uninviteUser = revoking('/user-invitations/:id');
