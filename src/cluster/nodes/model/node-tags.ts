import { printable } from '../../../lib/printable.ts';
import type { Member, Tags } from '../../gossip/model/serf/serf-types.ts';
import type { GossipVerdict } from './liveness.ts';

/** What a node of Muster says of itself in its tags (protocols §1). Ports are null where nothing listens. */
export interface NodeTags {
  /** Its identity; its name is only a label. */
  readonly id: string;
  readonly roles: readonly string[];
  readonly version: string;
  readonly linkPort: number | null;
  readonly httpsPort: number | null;
  readonly memoryPort: number | null;
}

/** Names of these tags; whoever else sets tags uses others. */
export const nodeTagNames: readonly string[] = ['id', 'roles', 'ver', 'link', 'http', 'mem'];

const rolesMax = 8;
const textLengthMax = 64;

/** The tags of a node. */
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

/** What a member says of itself; undefined when it is no node of Muster, such as an agent of Serf. */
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
 * What gossip says of the nodes of the cluster, by node id.
 * @param ownName the observer; @param nameOf the name by which the cluster knows a node: another one that
 * claims its id says nothing about it
 */
export function gossipVerdicts(
  members: readonly Member[],
  ownName: string,
  nameOf: (nodeId: string) => string | undefined,
): ReadonlyMap<string, GossipVerdict> {
  const hearsOthers = members.some(({ name, status }) => status === 'alive' && name !== ownName);
  const verdicts = new Map<string, GossipVerdict>();
  for (const { name, tags, status } of members) {
    const id = decodeNodeTags(tags)?.id;
    if (id === undefined || nameOf(id) !== name) continue;
    if (status === 'failed') verdicts.set(id, hearsOthers ? 'failed' : 'unsure');
    else verdicts.set(id, status === 'leaving' ? 'alive' : status);
  }
  return verdicts;
}
