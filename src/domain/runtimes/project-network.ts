/** The schema of `project_network`, the spec field that makes a task a member of a project's networks. */
import { optional, Type, type Wire } from '../../lib/schema.ts';
import { driverLimits } from './limits.ts';

const name = (description: string) =>
  Type.String({ maxLength: 253, pattern: '^[A-Za-z0-9_][A-Za-z0-9._-]*$', description });

const octet = '(25[0-5]|2[0-4]\\d|1\\d\\d|[1-9]?\\d)';
/** The pattern also keeps other text out of the commands for `ip` and `nft`. */
export const FixedAddress = Type.String({ pattern: `^${octet}(\\.${octet}){3}$` });
const FixedAddresses = Type.Array(FixedAddress, {
  maxItems: driverLimits.networksPerTaskMax,
  description: 'fixed IPv4 addresses; the interface has the first one, and the others lead to it',
});

/**
 * The projects of one owner that have named networks share a router, so they have the same `project`. It
 * starts with this prefix, which the name of a Compose project cannot have.
 */
export const sharedProjectPrefix = '_networks-';

export const ProjectNetwork = Type.Object(
  {
    project: name('name of the project'),
    names: Type.Array(name('host name'), {
      minItems: 1,
      maxItems: driverLimits.networkNamesPerTaskMax,
      description: 'host names of the task: first its service name, then its aliases',
    }),
    networks: Type.Array(name('network name'), {
      maxItems: driverLimits.networksPerTaskMax,
      description: 'the project’s networks that the task joins; empty with `share`',
    }),
    ...optional({
      addresses: FixedAddresses,
      prefix_length: Type.Integer({
        minimum: 1,
        maximum: 32,
        description: 'prefix length of the subnet of the first fixed address; default 32',
      }),
      internal: Type.Boolean({ description: 'true: the task has no outbound access' }),
      engine: Type.Boolean({
        description: 'true: use Docker’s networks, which connect only such members on one node',
      }),
      share: name('service of the project whose network namespace the task joins'),
    }),
  },
  {
    additionalProperties: false,
    description:
      'members of a project that have a network in common reach each other by name on every TCP and UDP port',
  },
);
export type ProjectNetwork = Wire<typeof ProjectNetwork>;

/** A running or starting replica of a service in a project. */
const RoutedMember = Type.Object({
  task_id: Type.String({ minLength: 1, maxLength: 64 }),
  attempt: Type.Integer({ minimum: 0 }),
  node_id: Type.String({ minLength: 1, maxLength: 64 }),
  /** `host:port` of the gateway on the member's node. If absent, other nodes cannot reach it. */
  gateway: Type.Optional(Type.String({ maxLength: 262 })),
  is_ready: Type.Boolean(),
  address: Type.Optional(FixedAddress),
});
export type RoutedMember = Wire<typeof RoutedMember>;

/** One service of a project, in the routing table that the controller sends to trusted nodes. */
export const ProjectRoute = Type.Object({
  /** The name of the service in the cluster. */
  name: Type.String({ minLength: 1, maxLength: 64 }),
  project: ProjectNetwork.properties.project,
  names: ProjectNetwork.properties.names,
  networks: ProjectNetwork.properties.networks,
  addresses: Type.Optional(FixedAddresses),
  members: Type.Array(RoutedMember, { maxItems: driverLimits.projectReplicasMax }),
});
export type ProjectRoute = Wire<typeof ProjectRoute>;

export const ProjectRoutes = Type.Unsafe<readonly ProjectRoute[]>(
  Type.Array(ProjectRoute, { maxItems: 10_000 }),
);

/** The `project` of the owner's shared router. Different owners never get the same name. */
export function sharedProjectOf(owner: string): string {
  return (
    sharedProjectPrefix +
    owner.replace(/[^A-Za-z0-9-]/g, (char) => (char === ':' ? '.' : `_${char.charCodeAt(0)}_`))
  );
}
