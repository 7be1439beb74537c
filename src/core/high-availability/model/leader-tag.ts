/**
 * The gossip tag with which the leader announces itself. It is only a hint of where to connect:
 * any member can set tags, and a node verifies the controller's certificate.
 */
import type { Member } from '../../../cluster/membership/gossip/model/serf/serf-types.ts';
import {
  type ControllerSet,
  includesNode,
  isNewer,
} from '../../../domain/cluster/controller-set.ts';

/** Returns a value that is higher for each later leader. Null if no node can need the hint. */
export function leaderTag({ generation, revision }: ControllerSet, epoch: number): string | null {
  if (generation === 0 && revision === 0) return null;
  return [generation, revision, epoch].map((part) => String(part).padStart(14, '0')).join('.');
}

/** Returns the controller with the highest tag among the live members. */
export function announcedLeader(
  members: readonly Member[],
  set: Pick<ControllerSet, 'controllers'>,
): { readonly nodeId: string; readonly tag: string } | null {
  const announced = members.flatMap(({ status, tags }) => {
    const nodeId = tags.get('id') ?? '';
    const tag = tags.get('leader');
    return status === 'alive' && tag && includesNode(set, nodeId) ? [{ nodeId, tag }] : [];
  });
  return announced.toSorted((a, b) => (a.tag < b.tag ? 1 : -1))[0] ?? null;
}

/** Returns the ids of the live members outside the set that claim to lead a newer one. */
export function newerLeaders(members: readonly Member[], set: ControllerSet): readonly string[] {
  return members.flatMap(({ status, tags }) => {
    const [generation = 0, revision = 0] = tags.get('leader')?.split('.').map(Number) ?? [];
    const nodeId = tags.get('id') ?? '';
    const isClaimed = status === 'alive' && isNewer({ ...set, generation, revision }, set);
    return isClaimed && !includesNode(set, nodeId) ? [nodeId] : [];
  });
}
