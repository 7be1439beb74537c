/**
 * The registry of all REST endpoints, and the request and response types that clients derive from
 * it.
 */

import { applicationBackups } from '../apps/backups/api.ts';
import { projects } from '../apps/compose/api.ts';
import { certificates } from '../apps/gateway/api.ts';
import { memory, regions } from '../apps/memory/api.ts';
import { secrets } from '../apps/secrets/api.ts';
import { services } from '../apps/services/api.ts';
import { grants } from '../apps/services/grants/api.ts';
import { imageUpdates } from '../apps/services/image-updates/api.ts';
import { shares } from '../apps/shares/api.ts';
import { slurm } from '../apps/slurm/api.ts';
import { volumes } from '../apps/volumes/api.ts';
import { audit } from '../cluster/accounts/api/audit.ts';
import { keys } from '../cluster/accounts/api/keys.ts';
import { logins } from '../cluster/accounts/api/logins.ts';
import { sessions } from '../cluster/accounts/api/sessions.ts';
import { users } from '../cluster/accounts/api/users.ts';
import { events } from '../cluster/events/api.ts';
import { programs, upgrades } from '../cluster/install/api.ts';
import { network } from '../cluster/membership/discovery/api.ts';
import { joining, nodeInvitations, userInvitations } from '../cluster/membership/enrolment/api.ts';
import { memberSearch, members } from '../cluster/membership/gossip/api.ts';
import { ca } from '../cluster/membership/pki/api.ts';
import { controllers, promotion } from '../core/high-availability/api.ts';
import { backups, recoveryKey } from '../core/high-availability/backups/api.ts';
import { host, state } from '../core/nodes/api/local-node.ts';
import { nodes } from '../core/nodes/api/nodes.ts';
import { packages } from '../core/packages/api.ts';
import { policies } from '../core/policy/api.ts';
import { pools } from '../core/pools/api.ts';
import { files } from '../core/tasks/api/files.ts';
import { orphans } from '../core/tasks/api/orphans.ts';
import { tasks } from '../core/tasks/api/tasks.ts';
import { arrays } from '../core/tasks/arrays/api.ts';
import { taskInsights } from '../core/tasks/insights/api.ts';
import { receipts } from '../core/tasks/receipts/api.ts';
import { schedules } from '../core/tasks/schedules/api.ts';
import { sweeps } from '../core/tasks/sweeps/api.ts';
import { timeouts } from '../core/tasks/timeouts/api.ts';
import { usage } from '../core/tasks/usage/api.ts';
import { localReplicas } from '../core/worker/api.ts';
import { alerts } from '../observability/alerts/api.ts';
import { disks } from '../observability/disks/api.ts';
import { failurePlans } from '../observability/failure-plan/api.ts';
import { requests } from '../observability/requests/api.ts';
import { cluster } from '../observability/status/api.ts';
import type { Input, Output } from '../platform/http/api/endpoint.ts';

/** The endpoints of every API resource. */
export const apiResources = {
  alerts,
  applicationBackups,
  audit,
  backups,
  ca,
  certificates,
  cluster,
  controllers,
  disks,
  events,
  files,
  grants,
  shares,
  arrays,
  host,
  imageUpdates,
  joining,
  nodeInvitations,
  userInvitations,
  keys,
  localReplicas,
  members,
  memberSearch,
  memory,
  network,
  nodes,
  orphans,
  taskInsights,
  packages,
  policies,
  pools,
  programs,
  projects,
  promotion,
  receipts,
  usage,
  failurePlans,
  recoveryKey,
  regions,
  requests,
  schedules,
  secrets,
  services,
  logins,
  sessions,
  state,
  sweeps,
  tasks,
  timeouts,
  slurm,
  upgrades,
  users,
  volumes,
};

type Resources = typeof apiResources;
type Every = {
  [Resource in keyof Resources]: Resources[Resource][keyof Resources[Resource]];
}[keyof Resources];
// Lookup tables let the compiler resolve each type once instead of at every call site.
type Table = { readonly [It in Every as It['route']]: It };
type Inputs = { readonly [Where in keyof Table]: Input<Table[Where]> };
type Outputs = { readonly [Where in keyof Table]: Output<Table[Where]> };

/** The method and path that identify an endpoint, such as `POST /nodes/:id/drain`. */
export type Route = keyof Table;
/** The routes of the paginated list endpoints. */
export type ListRoute = Extract<Every, { readonly isPaged: true }>['route'];
export type InputOf<Where extends Route> = Inputs[Where];
export type OutputOf<Where extends Route> = Outputs[Where];
export type ItemOf<Where extends ListRoute> = Outputs[Where]['items'][number];
/** The input and output of every endpoint, by route. */
export type Api = {
  readonly [Where in Route]: { readonly input: Inputs[Where]; readonly output: Outputs[Where] };
};
