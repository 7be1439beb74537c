import type { MemberView, NetworkView, UnknownPeerView } from '../../src/client/client.ts';
import { useEndpoint } from '../api/live.ts';
import { ListBar } from '../parts/list-bar.tsx';
import { Empty, Meanwhile, Problem } from '../parts/notice.tsx';
import { type PlainColumn, PlainTable } from '../parts/plain-table.tsx';
import { State } from '../parts/state.tsx';
import { type Column, Table } from '../parts/table.tsx';
import { shownRows, viewState } from '../parts/view-state.ts';
import { count, duration, plural, visible } from '../pure/format.ts';

/** Who takes part in gossip, as the node that answers sees it, and who is heard besides. */
export function Members() {
  const { data, error } = useEndpoint('GET /members');
  const view = viewState('members', memberColumns);
  if (data.value === null) return <Meanwhile error={error.value} />;
  const shown = shownRows(data.value, memberColumns, view, { usualSort: 'name' });
  return (
    <main>
      <div class="title">
        <h1>Members</h1>
        <span class="muted">{plural(shown.rows.length, 'member')} of gossip</span>
        <a class="button" href="/nodes">
          Nodes
        </a>
      </div>
      <ListBar
        name="members"
        columns={memberColumns}
        example="status:alive kind:agent rtt>5"
        {...{ view, ...shown }}
      />
      {shown.rows.length === 0 ? (
        <Empty title="Nothing fits the filter" />
      ) : (
        <Table
          label="Members"
          columns={memberColumns}
          rows={shown.rows}
          keyOf={({ name }) => name}
          hrefOf={({ node_id: id }) => (id === null ? '/members' : `/nodes/${id}`)}
          view={view}
        />
      )}
      <Strangers />
    </main>
  );
}

const memberColumns: readonly Column<MemberView>[] = [
  { key: 'name', title: 'Member', tip: 'Its name in gossip.', value: ({ name }) => name },
  {
    key: 'status',
    title: 'Status',
    tip: 'Failed: nobody reaches it any more. Left: it said goodbye.',
    value: ({ status }) => status,
    cell: ({ status }) => <State state={status} />,
  },
  {
    key: 'address',
    title: 'Address',
    tip: 'Where gossip reaches it, by UDP and TCP.',
    value: ({ address }) => address,
  },
  {
    key: 'rtt',
    title: 'RTT ms',
    tip: 'Estimated time to it and back, from the node that answers.',
    isNumber: true,
    value: ({ rtt_ms: ms }) => ms,
    cell: ({ rtt_ms: ms }) => ms?.toFixed(1) ?? '–',
  },
  {
    key: 'kind',
    title: 'Kind',
    tip: 'A node of this cluster, or an agent of Serf.',
    value: ({ node_id: id }) => (id === null ? 'agent' : 'node'),
  },
  {
    key: 'version',
    title: 'Version',
    tip: 'Of Muster on that node.',
    value: ({ tags }) => tags['ver'] ?? null,
  },
  {
    key: 'tags',
    title: 'Tags',
    tip: 'What it says of itself in gossip.',
    value: tagsText,
    cell: (member) => visible(tagsText(member)),
  },
  {
    key: 'protocol',
    title: 'Protocol',
    tip: 'Version of Serf’s protocol that it speaks.',
    isNumber: true,
    isExtra: true,
    value: ({ protocol }) => protocol,
  },
  {
    key: 'node',
    title: 'Node id',
    tip: 'Made of its key.',
    isExtra: true,
    value: ({ node_id: id }) => id,
  },
];

/** Without those that have columns of their own. */
function tagsText({ tags }: MemberView): string {
  return Object.entries(tags)
    .filter(([name]) => name !== 'id' && name !== 'ver')
    .map(([name, value]) => `${name}=${value}`)
    .join(' ');
}

const everyMs = 5000;
const kinds: Readonly<Record<UnknownPeerView['kind'], string>> = {
  foreign: 'of another cluster',
  joining: 'wants to join',
  unproven: 'says to be a member, without proof',
  unconfirmed: 'member with a wrong clock, does not answer',
  unsigned: 'CoreLink, not signed',
};

const columns: readonly PlainColumn<UnknownPeerView>[] = [
  { title: 'Name', cell: ({ name }) => <b>{visible(name)}</b> },
  {
    title: 'What',
    cell: ({ kind }) =>
      kind === 'unproven' ? <span class="danger">✗ {kinds[kind]}</span> : kinds[kind],
  },
  { title: 'Cluster', cell: ({ cluster }) => (cluster === null ? '–' : visible(cluster)) },
  { title: 'Address', cell: ({ address }) => visible(address) },
  { title: 'GPUs', cell: ({ gpus }) => (gpus === 0 ? '–' : count(gpus)) },
  {
    title: 'Heard',
    cell: ({ age_ms: ms }) => `${duration(Math.floor(ms / 1000) * 1000)} ago`,
  },
];

/** Who is heard on the local network and is no member. What they say of themselves is not checked. */
function Strangers() {
  const { data, error } = useEndpoint('GET /network', {}, everyMs);
  const network = data.value;
  if (network === null) return <Problem error={error.value} />;
  return (
    <section aria-label="On this network">
      <h2 class="second">Heard on this network, not members</h2>
      {network.duplicate_address === null ? null : (
        <p class="notice danger-edge" role="alert">
          ✗ Another machine runs with the identity of this node:{' '}
          {visible(network.duplicate_address)}
        </p>
      )}
      {network.unknown_peers.length === 0 ? (
        <p class="muted">
          {network.enabled ? 'Nobody.' : 'Beacons are switched off on the node that answers.'}
        </p>
      ) : (
        <PlainTable
          label="Heard on this network"
          columns={columns}
          rows={network.unknown_peers}
          keyOf={({ id, address }) => `${id} ${address}`}
        />
      )}
      <p class="muted">Beacons: {beaconsText(network)}.</p>
    </section>
  );
}

/** `heard on eth0; not on docker0 (a bridge)` */
function beaconsText({ interfaces }: NetworkView): string {
  const used = interfaces.filter((one) => one.used).map(({ name }) => visible(name));
  const others = interfaces
    .filter((one) => !one.used)
    .map(({ name, reason }) => `not on ${visible(name)} (${visible(reason ?? 'not used')})`);
  return [used.length === 0 ? 'heard nowhere' : `heard on ${used.join(', ')}`, ...others].join(
    '; ',
  );
}
