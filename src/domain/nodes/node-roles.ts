/** The roles of a node, and the API role that it grants to its local users. */
import type { ClusterRole } from '../roles.ts';

/** The roles that a node can have. A cluster's first node has all of them. */
export const nodeRoles = ['controller', 'worker', 'gateway', 'memory'] as const;

export type NodeRole = (typeof nodeRoles)[number];

/** The API role of a user who runs the CLI locally on a node. */
export type LocalRole = ClusterRole | 'none';
