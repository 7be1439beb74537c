/** Handlers for `muster nodes`. */
import { localRoles, localRoleText } from '../../../accounts/model/roles.ts';
import { type Cli, listing, showing } from '../../../cli/cli.ts';
import { canPrompt, confirm } from '../../../cli/prompt.ts';
import { fromNow, viewOf } from '../../../cli/render/column.ts';
import { renderJsonLine } from '../../../cli/render/json.ts';
import type { MusterClient } from '../../../client/muster-client.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import { printable } from '../../../lib/printable.ts';
import { platformLimits } from '../../../platform/limits.ts';
import type { ActiveJoinCodeView, JoinCodeView, JoinRequestView } from '../../enrolment/api.ts';
import { defaultLocalRole } from '../../identity/model/node-record.ts';
import type { LocalRole, NodeRole } from '../../identity/model/node-roles.ts';
import type { LocalRoleView, NodeView } from '../api.ts';
import type { NodeState } from '../model/liveness.ts';
import { digitsText, joinRequestView, machineView, nodeListView, nodeView } from './views.ts';

type Arguments = readonly string[];

export async function listNodes(
  cli: Cli,
  _: Arguments,
  options: { state?: NodeState; role?: NodeRole; on?: string; watch?: boolean },
): Promise<void> {
  const { state, role, on: where } = options;
  const client = await cli.client();
  if (options.watch) return watchNodes(cli, client, options);
  const nodes = await client.all('GET /nodes', { state, role, where });
  await cli.showList(nodeListView, nodes, 'no matching nodes');
}

/** Reprints the list on every change until interrupted or the output is closed. */
async function watchNodes(
  cli: Cli,
  client: MusterClient,
  { state, role }: { readonly state?: string; readonly role?: string },
): Promise<void> {
  let before = '';
  for await (const { nodes, knownBy } of client.followDevices()) {
    const selected = nodes
      .filter((node) => state === undefined || node.state === state)
      .filter((node) => role === undefined || node.roles.includes(role))
      .toSorted((a, b) => compareNames(a.name, b.name));
    const shown = cli.format === 'json' ? renderJsonLine(selected) : shownText(selected);
    if (shown === before) continue;
    before = shown;
    // Clear the screen and draw from the top.
    if (cli.format === 'table' && cli.out.isTty) await cli.out.write('\x1b[H\x1b[J');
    if (knownBy !== null)
      await cli.note(
        `the controller is unreachable; showing the local view of ${printable(knownBy)}`,
      );
    if (cli.format === 'json') await cli.out.write(shown);
    else await cli.showList(nodeListView, selected, 'no matching nodes');
  }
}

/** Serialises the displayed cells, to detect whether the table has changed. */
function shownText(nodes: readonly NodeView[]): string {
  const columns = nodeListView.columns;
  return JSON.stringify(
    nodes.map((node) => columns.map(({ text, value }) => (text ?? value)(node))),
  );
}

export async function inviteNode(
  cli: Cli,
  _: Arguments,
  options: { ttl?: number; role?: readonly NodeRole[]; localRole?: LocalRole },
): Promise<void> {
  const { ttl, role, localRole } = options;
  const code = await cli.request('POST /join/codes', {
    ttl_ms: ttl,
    roles: role,
    local_role: localRole,
  });
  await cli.showOne(joinCodeView, code);
  if (cli.format !== 'table' || cli.quiet) return;
  await cli.note(
    'run COMMAND on the new machine, or INSTALL COMMAND if Muster is not installed there',
  );
}

/** Finds a join request by ID or name, or the only pending one if `selected` is absent. */
async function findRequest(client: MusterClient, selected?: string): Promise<JoinRequestView> {
  const requests = await client.request('GET /nodes/requests');
  const found = requests.filter(
    ({ id, name }) => !selected || id === selected || name === selected,
  );
  const [first] = found;
  if (first && found.length === 1) return first;
  const names = found.map(({ id, name }) => `${name} (${id})`).join(', ');
  if (first) {
    throw new MusterError('CONFLICT', 'multiple join requests match', {
      details: names,
      suggestion: 'compare the verification digits, then select a request by ID',
    });
  }
  throw new MusterError('NOT_FOUND', 'join request not found', {
    details: selected
      ? `no pending request from '${selected.slice(0, platformLimits.nodeNameLengthMax)}'`
      : 'there are no pending requests',
    suggestion: 'run muster join ADDRESS on the new machine, then muster nodes requests here',
  });
}

export async function approveRequest(
  cli: Cli,
  [selected]: Arguments,
  options: { digits?: string; yes?: boolean; localRole?: LocalRole },
): Promise<number> {
  const client = await cli.client();
  const request = await findRequest(client, selected);
  const digits = options.digits?.replaceAll(/\s/g, '');
  const localRole = options.localRole ?? defaultLocalRole;
  if (digits === undefined && !options.yes) {
    const machine = `${printable(request.name)} at ${printable(request.address)}`;
    const question =
      `${machine} should show the verification digits ${digitsText(request.digits)}. ` +
      `Its local users will be able to ${localRoleText[localRole]} (--local-role). Approve?`;
    // If the user cannot be prompted, require the request to be named. The only pending request is
    // not necessarily the one that the user expects.
    if (selected === undefined && !canPrompt(cli)) throw requestNotNamed(request);
    if (!(await confirm(cli, question, true))) return 1;
  }
  const approved = await client.request('POST /nodes/requests/:id/approve', {
    id: request.id,
    ...(digits !== undefined && { digits }),
    local_role: localRole,
  });
  await cli.showOne(joinRequestView, approved);
  return 0;
}

function requestNotNamed({ id, name, digits }: JoinRequestView): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'specify which join request to approve', {
    details: `${name} (${id}) is waiting, with verification digits ${digitsText(digits)}`,
    suggestion: `compare the digits, then run: muster nodes approve ${name}`,
  });
}

export async function denyRequest(cli: Cli, [selected]: Arguments): Promise<void> {
  const client = await cli.client();
  const request = await findRequest(client, selected);
  await cli.showOne(
    joinRequestView,
    await client.request('POST /nodes/requests/:id/deny', { id: request.id }),
  );
}

export const setDraining =
  (enabled: boolean) =>
  async (cli: Cli, [id = '']: Arguments): Promise<void> => {
    await showChanged(cli, await cli.request('POST /nodes/:id/drain', { id, enabled }));
  };

export async function labelNode(cli: Cli, [name = '', ...labels]: Arguments): Promise<void> {
  const node = await cli.request('POST /nodes/:id/labels', { id: name, labels });
  await showChanged(cli, node);
}

/** Shows the updated node as a single table row, or in full for other formats. */
async function showChanged(cli: Cli, node: NodeView): Promise<void> {
  if (cli.format === 'table') return await cli.showList(nodeListView, [node], '');
  await cli.showOne(nodeView, node);
}

export async function renameNode(cli: Cli, [oldName = '', name = '']: Arguments): Promise<void> {
  const node = await cli.request('POST /nodes/:id/name', { id: oldName, name });
  await cli.showOne(nodeView, node);
}

export async function setLocalRole(cli: Cli, [name = '', selected]: Arguments): Promise<void> {
  const role = localRoles.find((one) => one === selected);
  if (role === undefined) {
    throw new MusterError('INVALID_ARGUMENT', 'unknown local role', {
      details: `expected one of ${localRoles.join(', ')}`,
    });
  }
  const set = await cli.request('POST /nodes/:id/local-role', { id: name, local_role: role });
  await cli.showOne(localRoleView, set);
}

export async function removeNode(
  cli: Cli,
  [name = '']: Arguments,
  options: { yes?: boolean },
): Promise<number> {
  const node = await cli.request('GET /nodes/:id', { id: name });
  const question = `Remove ${printable(node.name)} from the cluster? It will have to join again to return.`;
  if (!options.yes && !(await confirm(cli, question, true))) return 1;
  await cli.showOne(nodeView, await cli.request('DELETE /nodes/:id', { id: node.id }));
  return 0;
}

export const showNode = showing(machineView, (cli, id) => cli.request('GET /nodes/:id', { id }));
export const listRequests = listing(
  joinRequestView,
  (cli) => cli.request('GET /nodes/requests'),
  'no pending join requests',
);

const localRole = {
  title: 'local role',
  as: (role: LocalRole) => `${role} (local users may ${localRoleText[role]})`,
} as const;

const joinCodeView = viewOf<JoinCodeView>('code', {
  id: [],
  code: {},
  command: {},
  local_role: localRole,
  install_command: { title: 'install command' },
  expires_at: { title: 'expires', as: fromNow },
});

const localRoleView = viewOf<LocalRoleView>('node', { node: {}, local_role: localRole });

const openJoinCodeView = viewOf<ActiveJoinCodeView>('id', {
  id: {},
  roles: { value: (code) => code.roles.join(' ') },
  local_role: {},
  created_at: {},
  expires_at: { title: 'expires', as: fromNow },
});

export const listInvites = listing(
  openJoinCodeView,
  (cli) => cli.request('GET /join/codes'),
  'no active join codes; create one with: muster nodes invite',
);
export const revokeInvite = showing(openJoinCodeView, (cli, id) =>
  cli.request('DELETE /join/codes/:id', { id }),
);
