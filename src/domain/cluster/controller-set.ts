/** The set of a cluster's controllers, and how a node's membership follows it. */

import type { NodeRole } from '../nodes/node-roles.ts';
import { type ControllerAddress, type JoinAnswer } from './join-messages.ts';

export interface ControllerSet {
  /**
   * Raised by a promotion, after which the cluster's history may differ from that of the earlier
   * controllers. It is 0 or a time in Unix ms, so that independent promotions are ordered too.
   */
  readonly generation: number;
  /** Raised by every other change. */
  readonly revision: number;
  /** In the order in which they were added. */
  readonly controllers: readonly ControllerAddress[];
}

/** The fields of a membership or a `cluster_info` message that hold the set. */
type SetFields = Pick<JoinAnswer, 'controllers' | 'controllers_version'>;

export function controllerSetOf({
  controllers,
  controllers_version: version,
}: SetFields): ControllerSet {
  return { generation: 0, revision: 0, ...version, controllers };
}

export function fieldsOf({ controllers, generation, revision }: ControllerSet): SetFields {
  return { controllers: [...controllers], controllers_version: { generation, revision } };
}

export function isNewer(set: ControllerSet, than: ControllerSet): boolean {
  return (set.generation - than.generation || set.revision - than.revision) > 0;
}

export function includesNode(
  { controllers }: Pick<ControllerSet, 'controllers'>,
  nodeId: string,
): boolean {
  return controllers.some(({ node_id: id }) => id === nodeId);
}

/** Adds or removes the controller role. */
export function withControllerRole(roles: readonly NodeRole[], isController: boolean): NodeRole[] {
  if (roles.includes('controller') === isController) return [...roles];
  return isController ? ['controller', ...roles] : roles.filter((role) => role !== 'controller');
}

/** Adopts the set, unless the membership has a newer one. The node's own role follows the set. */
export function withControllerSet(membership: JoinAnswer, set: ControllerSet): JoinAnswer {
  if (isNewer(controllerSetOf(membership), set)) return membership;
  const { node } = membership;
  const roles = withControllerRole(node.roles, includesNode(set, node.id));
  return { ...membership, ...fieldsOf(set), node: { ...node, roles } };
}

/** Returns the set of a new generation, in which `own` is the only controller. */
export function promotedSet(
  set: ControllerSet,
  own: ControllerAddress,
  wallNow: number,
): ControllerSet {
  return { generation: Math.max(set.generation + 1, wallNow), revision: 0, controllers: [own] };
}

export function majorityOf(count: number): number {
  return Math.floor(count / 2) + 1;
}

/** Lists every known address of a controller's HTTPS port, its main address first. */
export function httpsAddressesOf(
  { controllers, joined_through: joinedThrough }: JoinAnswer,
  nodeId: string,
): readonly string[] {
  const listOfOne = ({ https, other_https: others = [] }: ControllerAddress) => [https, ...others];
  const own = controllers.filter(({ node_id: id }) => id === nodeId).flatMap(listOfOne);
  // Also try the address through which this node joined if no controller advertises it. Such an
  // address, for example a forwarded port, may lead to any controller.
  const isUnlisted = joinedThrough && !controllers.flatMap(listOfOne).includes(joinedThrough);
  return isUnlisted ? own.toSpliced(1, 0, joinedThrough) : own;
}
