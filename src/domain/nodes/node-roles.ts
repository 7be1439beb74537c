/** The roles that a node can have. A cluster's first node has all of them. */
export const nodeRoles = ['controller', 'worker', 'gateway', 'memory'] as const;

export type NodeRole = (typeof nodeRoles)[number];
