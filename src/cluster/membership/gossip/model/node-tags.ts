/**
 * Encodes a node's identity and ports as gossip tags, and maps gossip member status to node ids.
 */

import type { GossipVerdict } from '../../../../domain/nodes/liveness.ts';
import { printable } from '../../../../lib/printable.ts';
import type { Member, Tags } from './serf/serf-types.ts';

/** The information that a node publishes in its gossip tags. A port is null if nothing listens. */
export interface NodeTags {
  /** The node id. This is its identity; the name is only a label. */
  readonly id: string;
  readonly roles: readonly string[];
  readonly version: string;
  readonly linkPort: number | null;
  readonly httpsPort: number | null;
  readonly memoryPort: number | null;
}

/** Tag names that Muster reserves. Custom tags must use other names. */
export const nodeTagNames: readonly string[] = [
  'id',
  'roles',
  'ver',
  'link',
  'http',
  'mem',
  'leader',
];

const rolesMax = 8;
const textLengthMax = 64;

/** Encodes a node's information as gossip tags. */
export function encodeNodeTags(node: NodeTags): Tags {
  const { id, roles, version, linkPort, httpsPort, memoryPort } = node;
  const ports = { link: linkPort, http: httpsPort, mem: memoryPort };
  const given = Object.entries(ports).filter(([, port]) => port !== null);
  return new Map([
    ['id', id],
    ['roles', roles.join(',')],
    ['ver', version],
    ...given.map(([name, port]): [string, string] => [name, String(port)]),
  ]);
}

/**
 * Decodes a member's tags. Returns undefined if it is not a Muster node, such as a plain Serf
 * agent.
 */
export function decodeNodeTags(tags: Tags): NodeTags | undefined {
  const id = tags.get('id') ?? '';
  if (!/^[0-9a-f]{32}$/.test(id)) return undefined;
  const roles = (tags.get('roles') ?? '').split(',').filter((role) => /^[a-z]{1,16}$/.test(role));
  return {
    id,
    roles: roles.slice(0, rolesMax),
    version: printable((tags.get('ver') ?? '').slice(0, textLengthMax)),
    linkPort: portOf(tags.get('link')),
    httpsPort: portOf(tags.get('http')),
    memoryPort: portOf(tags.get('mem')),
  };
}

function portOf(text: string | undefined): number | null {
  const port = /^\d{1,5}$/.test(text ?? '') ? Number(text) : 0;
  return port >= 1 && port <= 65_535 ? port : null;
}

/**
 * Returns the gossip status of each cluster node, by node id.
 * @param ownName Name of the observing node.
 * @param nameOf Returns a node's registered name. Members that claim its id under another name are
 *   ignored.
 */
export function gossipVerdicts(
  members: readonly Member[],
  ownName: string,
  nameOf: (nodeId: string) => string | undefined,
): ReadonlyMap<string, GossipVerdict> {
  const seesOthers = members.some(({ name, status }) => status === 'alive' && name !== ownName);
  const verdicts = new Map<string, GossipVerdict>();
  for (const { name, tags, status } of members) {
    const id = decodeNodeTags(tags)?.id;
    if (id === undefined || nameOf(id) !== name) continue;
    if (status === 'failed') verdicts.set(id, seesOthers ? 'failed' : 'unsure');
    else verdicts.set(id, status === 'leaving' ? 'alive' : status);
  }
  return verdicts;
}
