/** The Gossip tab of the Nodes page: gossip members and other machines discovered on the LAN. */

import { CircleX } from 'lucide-preact';
import type { MemberView, NetworkView, UnknownPeerView } from '../../../src/client/client.ts';
import { memberValues } from '../../../src/cluster/membership/gossip/model/member-columns.ts';
import { countedNames } from '../../../src/lib/counted-names.ts';
import { request } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { Empty, ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { ListBar } from '../../components/list-bar.tsx';
import { currentPage, Pages, pageSize } from '../../components/pages.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { type Column, type ServerColumn, Table } from '../../components/table.tsx';
import { useLatest, useListQuery, viewState } from '../../components/view-state.ts';
import { duration, plural, sanitise } from '../../model/format.ts';
import { allPages } from '../../model/rows.ts';
import { SectionTabs } from '../navigation.tsx';

/** Lists gossip members as seen by the responding node, followed by discovered non-members. */
export function Members() {
  const view = viewState('members', memberColumns);
  const { query, problem } = useListQuery(view, memberValues);
  const input = { ...query, page: currentPage(), page_size: pageSize };
  const { data, error } = useEndpoint('GET /members/search', input);
  const page = useLatest(data.value);
  if (page === null) return <LoadingOrError error={error.value} />;
  const { items: rows, total } = page;
  return (
    <main>
      <div class="title">
        <h1>Nodes</h1>
        <span class="muted">{plural(total, 'gossip member')}</span>
      </div>
      <SectionTabs />
      <ListBar
        name="members"
        columns={memberColumns}
        example="status:alive kind:agent rtt>5"
        view={view}
        allRows={() => allPages((at) => request('GET /members/search', { ...input, page: at }))}
        problem={problem}
      />
      {rows.length === 0 ? (
        <Empty title="No members match the filter" />
      ) : (
        <Table
          label="Members"
          columns={memberColumns}
          rows={rows}
          keyOf={({ name }) => name}
          hrefOf={({ node_id: id }) => (id === null ? '/members' : `/nodes/${id}`)}
          view={view}
        />
      )}
      <Pages total={total} />
      <UnknownPeers />
    </main>
  );
}

const definitions: readonly ServerColumn<MemberView, typeof memberValues>[] = [
  { key: 'name', isLong: true, title: 'Member', tooltip: 'Gossip member name.' },
  {
    key: 'status',
    title: 'Status',
    tooltip: 'Failed: the member is unreachable. Left: the member left gracefully.',
    cell: ({ status }) => <State state={status} />,
  },
  {
    key: 'address',
    title: 'Address',
    tooltip: 'Gossip address (UDP and TCP).',
  },
  {
    key: 'rtt',
    title: 'RTT (ms)',
    tooltip: 'Round-trip time of the last ping from the node that served this list.',
    isNumber: true,
    cell: ({ rtt_ms: ms }) => ms?.toFixed(1) ?? '–',
  },
  {
    key: 'kind',
    title: 'Kind',
    tooltip: 'A node of this cluster, or a Serf agent.',
  },
  {
    key: 'version',
    title: 'Version',
    tooltip: 'Muster version on the node.',
  },
  {
    key: 'tags',
    isLong: true,
    title: 'Tags',
    tooltip: 'Tags that the member advertises.',
  },
  {
    key: 'protocol',
    title: 'Protocol',
    tooltip: 'Serf protocol version.',
    isNumber: true,
    isHiddenByDefault: true,
  },
  {
    key: 'node',
    title: 'Node ID',
    tooltip: 'Derived from the node’s key.',
    isHiddenByDefault: true,
  },
];

const memberColumns: readonly Column<MemberView>[] = definitions.map((column) => ({
  ...column,
  value: memberValues[column.key],
}));

const pollMs = 5000;
const kindLabels: Readonly<Record<UnknownPeerView['kind'], string>> = {
  foreign: 'other cluster',
  joining: 'requesting to join',
  unproven: 'claims membership, unverified',
  unconfirmed: 'member with clock skew, not responding',
  unsigned: 'CoreLink, unsigned',
};

const columns: readonly PlainColumn<UnknownPeerView>[] = [
  { title: 'Name', cell: ({ name }) => <b>{sanitise(name)}</b> },
  {
    title: 'Type',
    cell: ({ kind }) =>
      kind === 'unproven' ? (
        <span class="danger">
          <CircleX aria-hidden="true" /> {kindLabels[kind]}
        </span>
      ) : (
        kindLabels[kind]
      ),
  },
  { title: 'Cluster', cell: ({ cluster }) => (cluster === null ? '–' : sanitise(cluster)) },
  { title: 'Address', cell: ({ address }) => sanitise(address) },
  { title: 'GPUs', cell: ({ gpu_models: models }) => sanitise(countedNames(models)) || '–' },
  {
    title: 'Last seen',
    cell: ({ age_ms: ms }) => `${duration(Math.floor(ms / 1000) * 1000)} ago`,
  },
];

/**
 * Lists machines outside the cluster that announce themselves on the LAN. Their self-reported
 * details are not verified.
 */
function UnknownPeers() {
  const { data, error } = useEndpoint('GET /network', {}, pollMs);
  const network = data.value;
  if (network === null) return <ErrorMessage error={error.value} />;
  return (
    <section aria-label="Discovered machines">
      <h2 class="second">Other machines on this network</h2>
      {network.duplicate_address === null ? null : (
        <p class="notice danger-edge" role="alert">
          <CircleX aria-hidden="true" /> Another machine is using this node’s identity:{' '}
          {sanitise(network.duplicate_address)}
        </p>
      )}
      {network.unknown_peers.length === 0 ? (
        <p class="muted">
          {network.enabled ? 'No other machines discovered.' : 'Beacons are disabled on this node.'}
        </p>
      ) : (
        <PlainTable
          label="Other machines on this network"
          columns={columns}
          rows={network.unknown_peers}
          keyOf={({ id, address }) => `${id} ${address}`}
        />
      )}
      <p class="muted">Beacons: {beaconsText(network)}.</p>
    </section>
  );
}

/**
 * Summarises the network interfaces used for LAN discovery, such as `listening on eth0; skipping
 * docker0 (a bridge)`.
 */
function beaconsText({ interfaces }: NetworkView): string {
  const used = interfaces.filter((nic) => nic.used).map(({ name }) => sanitise(name));
  const others = interfaces
    .filter((nic) => !nic.used)
    .map(({ name, reason }) => `skipping ${sanitise(name)} (${sanitise(reason ?? 'not used')})`);
  return [used.length === 0 ? 'not listening' : `listening on ${used.join(', ')}`, ...others].join(
    '; ',
  );
}
