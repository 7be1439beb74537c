import { localRoles, localRoleText } from '../../../accounts/model/roles.ts';
import { type Cli, listing, showing } from '../../../cli/cli.ts';
import { confirm, isAttended } from '../../../cli/prompt.ts';
import { fromNow, viewOf } from '../../../cli/render/column.ts';
import { renderJsonLine } from '../../../cli/render/json.ts';
import type { MusterClient } from '../../../client/muster-client.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import { printable } from '../../../lib/printable.ts';
import type { ActiveJoinCodeView, JoinCodeView, JoinRequestView } from '../../enrolment/api.ts';
import {
  defaultLocalRole,
  type LocalRole,
  type NodeRole,
} from '../../identity/model/node-record.ts';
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
  await cli.showList(nodeListView, nodes, 'no such nodes');
}

/** Until the person, or the reader of the output, ends it. */
async function watchNodes(
  cli: Cli,
  client: MusterClient,
  { state, role }: { readonly state?: string; readonly role?: string },
): Promise<void> {
  let before = '';
  for await (const { nodes, knownBy } of client.followDevices()) {
    const wanted = nodes
      .filter((node) => state === undefined || node.state === state)
      .filter((node) => role === undefined || node.roles.includes(role))
      .toSorted((a, b) => compareNames(a.name, b.name));
    const shown = cli.format === 'json' ? renderJsonLine(wanted) : shownText(wanted);
    if (shown === before) continue;
    before = shown;
    // From the top of the terminal, over what stood there.
    if (cli.format === 'table' && cli.out.isTty) await cli.out.write('\x1b[H\x1b[J');
    if (knownBy !== null)
      await cli.note(`no controller answers: this is what ${printable(knownBy)} knows`);
    if (cli.format === 'json') await cli.out.write(shown);
    else await cli.showList(nodeListView, wanted, 'no such nodes');
  }
}

/** What of the nodes the list shows: when it is the same, there is nothing new to show. */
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
    'paste the command into a shell of the next machine; where there is no Muster yet, the long line',
  );
}

/** The request meant: by id or name, or the only one there is. */
async function findRequest(client: MusterClient, wanted?: string): Promise<JoinRequestView> {
  const requests = await client.request('GET /nodes/requests');
  const found = requests.filter(({ id, name }) => !wanted || id === wanted || name === wanted);
  const [first] = found;
  if (first && found.length === 1) return first;
  const names = found.map(({ id, name }) => `${name} (${id})`).join(', ');
  if (first) {
    throw new MusterError('CONFLICT', 'several machines ask to be let in', {
      details: names,
      suggestion: 'name one by its id, after comparing the digits',
    });
  }
  throw new MusterError('NOT_FOUND', 'there is no such request', {
    details: wanted
      ? `nobody called '${wanted.slice(0, limits.nodeNameLengthMax)}' asks to be let in`
      : 'nobody asks to be let in',
    suggestion: 'on the other machine: muster join ADDRESS; then here: muster nodes requests',
  });
}

export async function approveRequest(
  cli: Cli,
  [wanted]: Arguments,
  options: { digits?: string; yes?: boolean; localRole?: LocalRole },
): Promise<number> {
  const client = await cli.client();
  const request = await findRequest(client, wanted);
  const digits = options.digits?.replaceAll(/\s/g, '');
  const localRole = options.localRole ?? defaultLocalRole;
  if (digits === undefined && !options.yes) {
    const who = `${printable(request.name)} at ${printable(request.address)}`;
    const question =
      `${who} shows the digits ${digitsText(request.digits)}. ` +
      `People there may then ${localRoleText[localRole]} (--local-role). Let it in?`;
    // A name that was typed is an answer; that there is only one is none.
    if (wanted === undefined && !isAttended(cli)) throw unnamed(request);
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

function unnamed({ id, name, digits }: JoinRequestView): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'say which machine to let in', {
    details: `${name} (${id}) asks, and shows the digits ${digitsText(digits)}`,
    suggestion: `after comparing the digits: muster nodes approve ${name}`,
  });
}

export async function denyRequest(cli: Cli, [wanted]: Arguments): Promise<void> {
  const client = await cli.client();
  const request = await findRequest(client, wanted);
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

/** People know the rest of it. */
async function showChanged(cli: Cli, node: NodeView): Promise<void> {
  if (cli.format === 'table') return await cli.showList(nodeListView, [node], '');
  await cli.showOne(nodeView, node);
}

export async function renameNode(cli: Cli, [former = '', name = '']: Arguments): Promise<void> {
  const node = await cli.request('POST /nodes/:id/name', { id: former, name });
  await cli.showOne(nodeView, node);
}

export async function setLocalRole(cli: Cli, [name = '', wanted]: Arguments): Promise<void> {
  const role = localRoles.find((one) => one === wanted);
  if (role === undefined) {
    throw new MusterError('INVALID_ARGUMENT', 'there is no such role', {
      details: `one of ${localRoles.join(', ')}`,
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
  const question = `Put ${printable(node.name)} out of the cluster? It must join again to come back.`;
  if (!options.yes && !(await confirm(cli, question, true))) return 1;
  await cli.showOne(nodeView, await cli.request('DELETE /nodes/:id', { id: node.id }));
  return 0;
}

export const showNode = showing(machineView, (cli, id) => cli.request('GET /nodes/:id', { id }));
export const listRequests = listing(
  joinRequestView,
  (cli) => cli.request('GET /nodes/requests'),
  'nobody asks to be let in',
);

const localRole = {
  title: 'people there may',
  as: (role: LocalRole) => localRoleText[role],
} as const;

const joinCodeView = viewOf<JoinCodeView>('code', {
  id: [],
  code: {},
  command: {},
  local_role: localRole,
  install_command: { title: 'without muster' },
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
  'no code lets a machine in; make one with: muster nodes invite',
);
export const endInvite = showing(openJoinCodeView, (cli, id) =>
  cli.request('DELETE /join/codes/:id', { id }),
);
