/** Handlers for `muster nodes`. */

import type { MusterClient } from '../../client/muster-client.ts';
import type { JoinRequestView } from '../../cluster/membership/enrolment/api.ts';
import type { NodeDetailView, NodeTrustView, NodeView } from '../../core/nodes/api/nodes.ts';
import { clusterLimits } from '../../domain/cluster/limits.ts';
import type { NodeState } from '../../domain/nodes/liveness.ts';
import type { NodeRole } from '../../domain/nodes/node-roles.ts';
import { compareNames } from '../../lib/compare-names.ts';
import { counted } from '../../lib/counted-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { type Cli, listing, showing } from '../cli.ts';
import { canPrompt, confirm, promptLine } from '../prompt.ts';
import { confirmRemoval, type RemovalFlags } from '../removal.ts';
import { viewOf, yesNo } from '../render/column.ts';
import { renderJsonLine } from '../render/json.ts';
import {
  digitsText,
  joinRequestView,
  machineView,
  nodeListView,
  nodeTableView,
  nodeView,
} from './views.ts';

type Arguments = readonly string[];

export async function listNodes(
  cli: Cli,
  _: Arguments,
  options: { state?: NodeState; role?: NodeRole; on?: string; watch?: boolean; ids?: boolean },
): Promise<void> {
  const { state, role, on: where } = options;
  const client = await cli.client();
  if (options.watch) return watchNodes(cli, client, options);
  const nodes = await client.all('GET /nodes', { state, role, where });
  await showNodes(cli, nodes, options.ids);
  if (cli.format !== 'table') return;
  for (const { name, cause, version_problem: problem } of nodes)
    if (problem) await cli.note(printable(`${name}: ${cause}`));
}

function showNodes(cli: Cli, nodes: readonly NodeView[], hasIds?: boolean): Promise<void> {
  const view = cli.format === 'table' ? nodeTableView(nodes, hasIds) : nodeListView;
  return cli.showList(view, nodes, 'no matching nodes');
}

/** Reprints the list on every change until interrupted or the output is closed. */
async function watchNodes(
  cli: Cli,
  client: MusterClient,
  { state, role, ids }: { readonly state?: string; readonly role?: string; readonly ids?: boolean },
): Promise<void> {
  let before = '';
  for await (const { nodes, knownBy } of client.followNodes()) {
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
    else await showNodes(cli, selected, ids);
  }
}

/** Serialises the displayed cells, to detect whether the table has changed. */
function shownText(nodes: readonly NodeView[]): string {
  const columns = nodeListView.columns;
  return JSON.stringify(
    nodes.map((node) => columns.map(({ text, value }) => (text ?? value)(node))),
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
      ? `no pending request from '${selected.slice(0, clusterLimits.nodeNameLengthMax)}'`
      : 'there are no pending requests',
    suggestion: 'run muster join ADDRESS on the new machine, then muster nodes requests here',
  });
}

export async function approveRequest(
  cli: Cli,
  [selected]: Arguments,
  options: { digits?: string; yes?: boolean; lent?: boolean },
): Promise<number> {
  const client = await cli.client();
  const request = await findRequest(client, selected);
  const digits = options.digits?.replaceAll(/\s/g, '');
  const isConfirmed = digits !== undefined || options.yes === true;
  const machine = `${printable(request.name)} at ${printable(request.address)}`;
  const lent = options.lent ?? (!isConfirmed && canPrompt(cli) && (await promptIsLent(machine)));
  if (!isConfirmed) {
    const question =
      `${machine} should show the verification digits ${digitsText(request.digits)}. ` +
      `It will join as a ${lent ? 'lent' : 'managed'} node. Approve?`;
    // If the user cannot be prompted, require the request to be named. The only pending request is
    // not necessarily the one that the user expects.
    if (selected === undefined && !canPrompt(cli)) throw requestNotNamed(request);
    if (!(await confirm(cli, question, true))) return 1;
  }
  const approved = await client.request('POST /nodes/requests/:id/approve', {
    id: request.id,
    ...(digits !== undefined && { digits }),
    lent,
  });
  await cli.showChange(
    joinRequestView,
    approved,
    `approved ${machine} as a ${lent ? 'lent' : 'managed'} node`,
  );
  return 0;
}

/** An empty answer selects managed. Any answer that is not a clear yes selects lent. */
async function promptIsLent(machine: string): Promise<boolean> {
  const question = `Do you trust ${machine} with secrets and certificates? Answer no for a lent machine. [Y/n] `;
  return !/^(y|yes|)$/i.test(await promptLine(question));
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
  await cli.showChange(
    joinRequestView,
    await client.request('POST /nodes/requests/:id/deny', { id: request.id }),
    `denied the join request of ${request.name}`,
  );
}

export const setDraining =
  (enabled: boolean) =>
  async (cli: Cli, [id = '']: Arguments): Promise<void> => {
    const node = await cli.request('POST /nodes/:id/drain', { id, enabled });
    const effect = enabled ? 'is draining, and receives no new tasks' : 'is no longer draining';
    await cli.showChange(nodeView, node, `${node.name} ${effect}`);
    // A key with scopes may drain a node without being allowed to read these.
    if (enabled)
      return await noteHoldings(cli, await cli.request('GET /nodes/:id', { id }).catch(() => node));
    for (const { name, to, is_away: isAway } of await cli
      .request('GET /replications')
      .catch(() => []))
      if (isAway && to === node.name)
        await cli.note(
          `to return ${name} to its directories, run \`muster volumes promote ${name}\``,
        );
  };

async function noteHoldings(
  cli: Cli,
  { name, only_here: holdings = [] }: Pick<NodeDetailView, 'name' | 'only_here'>,
): Promise<void> {
  if (holdings.length > 0)
    await cli.note([`only ${name} has:`, ...holdings].map((line) => printable(line)).join('\n  '));
}

export const setTrust =
  (trusted: boolean) =>
  async (cli: Cli, [id = '']: Arguments): Promise<void> => {
    const result = await cli.request('POST /nodes/:id/trust', { id, trusted });
    const stopped =
      result.tasks_stopped > 0
        ? `, and stopped ${counted(result.tasks_stopped, 'task')} there`
        : '';
    await cli.showChange(
      trustView,
      result,
      `marked ${result.node} as ${trusted ? 'trusted' : 'untrusted'}${stopped}`,
    );
    for (const note of result.notes) await cli.note(printable(note));
  };

export async function setGateway(cli: Cli, [id = '', state]: Arguments): Promise<void> {
  if (state !== 'on' && state !== 'off') {
    throw new MusterError('INVALID_ARGUMENT', 'expected on or off after the node’s name', {
      suggestion: 'for example: muster nodes gateway nas on',
    });
  }
  await cli.showChange(
    nodeView,
    await cli.request('POST /nodes/:id/gateway', { id, enabled: state === 'on' }),
    `${id} is ${state === 'on' ? 'now' : 'no longer'} a gateway`,
  );
  if (state === 'off')
    await cli.note(
      'if the machine may be hostile, replace the custom certificates that it has held',
    );
}

export async function labelNode(cli: Cli, [name = '', ...labels]: Arguments): Promise<void> {
  const node = await cli.request('POST /nodes/:id/labels', { id: name, labels });
  await cli.showChange(nodeView, node, `changed the labels of ${node.name}`);
}

export async function setPrice(cli: Cli, [id = '', text = '']: Arguments): Promise<void> {
  if (!/^(none|\d+(\.\d*)?|\.\d+)$/.test(text)) {
    throw new MusterError('INVALID_ARGUMENT', `invalid price: ${text.slice(0, 64)}`, {
      suggestion: 'use a number such as 0.35, or none to remove the price',
    });
  }
  const price = text !== 'none' && { price: Number(text) };
  await cli.showChange(
    nodeView,
    await cli.request('POST /nodes/:id/price', { id, ...price }),
    `set the price of ${id} to ${text}`,
  );
}

export async function renameNode(cli: Cli, [oldName = '', name = '']: Arguments): Promise<void> {
  const node = await cli.request('POST /nodes/:id/name', { id: oldName, name });
  await cli.showChange(nodeView, node, `renamed the node ${oldName} to ${node.name}`);
}

export async function removeNode(
  cli: Cli,
  [name = '']: Arguments,
  flags: RemovalFlags,
): Promise<number> {
  const node = await cli.request('GET /nodes/:id', { id: name });
  const removal = await cli.request('GET /nodes/:id/removal', { id: node.id });
  const question = `Remove ${printable(node.name)} from the cluster? It will have to join again to return.`;
  const acceptance = await confirmRemoval(cli, removal, flags, question);
  if (acceptance === null) return 1;
  await cli.showChange(
    nodeView,
    await cli.request('DELETE /nodes/:id', { id: node.id, ...acceptance }),
    `removed the node ${node.name}`,
  );
  return 0;
}

export const showNode = showing(machineView, (cli, id) => cli.request('GET /nodes/:id', { id }));
export const listRequests = listing(
  joinRequestView,
  (cli) => cli.request('GET /nodes/requests'),
  'no pending join requests',
);

const trustView = viewOf<NodeTrustView>('node', {
  node: {},
  trusted: { as: yesNo },
  tasks_stopped: {},
  notes: [],
});
