/** The column values of the gossip member list, by which the server filters and sorts it. */
import type { ColumnValues } from '../../../../lib/list-query.ts';

/** The API's `Member`. */
interface ListedMember {
  readonly name: string;
  readonly address: string;
  readonly status: string;
  readonly node_id: string | null;
  readonly tags: Readonly<Record<string, string>>;
  readonly rtt_ms: number | null;
  readonly protocol: number;
}

export const memberValues = {
  name: ({ name }) => name,
  status: ({ status }) => status,
  address: ({ address }) => address,
  rtt: ({ rtt_ms: ms }) => ms,
  kind: ({ node_id: id }) => (id === null ? 'agent' : 'node'),
  version: ({ tags }) => tags['ver'] ?? null,
  // Omits the tags that have their own columns.
  tags: ({ tags }) =>
    Object.entries(tags)
      .filter(([name]) => name !== 'id' && name !== 'ver')
      .map((tag) => tag.join('='))
      .join(' '),
  protocol: ({ protocol }) => protocol,
  node: ({ node_id: id }) => id,
} satisfies ColumnValues<ListedMember>;
