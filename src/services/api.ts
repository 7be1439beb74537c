import { limits } from '../lib/limits.ts';
import { Count, nullable, optional, Texts, Time, Type, type Wire } from '../lib/schema.ts';
import {
  changesOf,
  closed,
  defineEndpoints,
  endpoint,
  Id,
  listEndpoint,
  namedObject,
  refTo,
} from '../platform/http/api/endpoint.ts';
import { Spec, State } from '../tasks/api/tasks.ts';
import { TaskSpec } from '../tasks/model/spec.ts';
import { ComposeProject } from './compose/model/project.ts';
import { serviceStates } from './model/service.ts';

const Version = Type.Integer({ minimum: 1, description: 'grows with each change of its spec' });

export const Service = namedObject('Service', {
  name: Type.String(),
  state: Type.Enum([...serviceStates]),
  reason: nullable(Type.String({ description: 'why it is in this state, for people' })),
  replicas: Type.Integer({ minimum: 0, description: 'how many there should be' }),
  each_node: Type.Boolean({ description: 'there should be one on each machine that matches' }),
  ready: Type.Integer({ minimum: 0, description: 'how many can be used now' }),
  url: nullable(Type.String({ description: 'where it is opened; null: it has no public port' })),
  private_ports: Type.Array(Type.String(), {
    description: 'ports that are reachable only through a link, by number or else by name',
  }),
  version: Version,
  owner: Type.String({ description: 'who deployed it first' }),
  project: nullable(Type.String({ description: 'name of its Compose project; null: it has none' })),
  image: nullable(Type.String({ description: 'null: it runs programs of its machines' })),
  command: Texts,
  created_at: Time,
  /** The last change that did not work and was taken back. */
  failure: nullable(Type.Object({ version: Version, reason: Type.String(), at: Time })),
  /** This and what follows only when one service is asked for. */
  ...optional({
    spec: refTo(Spec),
    tasks: Type.Array(
      Type.Object({
        id: Type.String(),
        version: Version,
        state: State,
        is_ready: Type.Boolean(),
        node: nullable(Type.String({ description: 'name' })),
        restarts: Count,
        reason: nullable(Type.String()),
      }),
    ),
    earlier_versions: Type.Array(
      Type.Object({
        version: Version,
        image: nullable(Type.String()),
        command: Texts,
        ready_at: nullable(Time),
      }),
      { description: 'what worked before, and it can go back to, the newest first' },
    ),
  }),
});
export type ServiceView = Wire<typeof Service>;

export const VisitLine = namedObject('Visit', {
  id: Type.String({ description: 'tells it from all others' }),
  time: Time,
  node: Type.String({ description: 'through whose gateway it came' }),
  service: Type.String(),
  address: Type.String({ description: 'of the visitor' }),
  method: Type.String(),
  path: Type.String(),
  status: Type.Integer({ description: '0: there was no answer' }),
  bytes: Count,
  duration_ms: Count,
});
export type VisitView = Wire<typeof VisitLine>;

const name = Type.String({
  maxLength: limits.serviceNameLengthMax,
  pattern: '^[a-z0-9]([a-z0-9-]*[a-z0-9])?$',
  description: 'small letters, digits and dashes: it is also its host name, NAME.local',
});
const replicas = Type.Integer({ minimum: 0, maximum: limits.serviceReplicasMax });
const eachNode = Type.Boolean({
  description: 'one on each machine that matches, instead of a number',
});

const adopt = Type.Boolean({
  description: 'take over services and volumes that belong to another Compose project, or to none',
});

const { command, ...optionalFields } = TaskSpec.properties;
const SpecChange = Type.Object({ ...optionalFields, command: Type.Optional(command) }, closed);

const change = changesOf('service', refTo(Service));

export const services = defineEndpoints('services', {
  list: listEndpoint({
    route: 'GET /services',
    summary: 'List services',
    role: 'viewer',
    output: refTo(Service),
  }),
  visits: endpoint({
    route: 'GET /visits',
    summary:
      'Read the access log: the last requests to services through all nodes, the oldest first',
    description:
      'What follows the question mark of a path is left out, and so are headers, cookies and bodies. Without ' +
      'a service it needs the role `operator`. A node remembers its last 1000 requests.',
    role: 'submitter of it',
    input: {
      service: Type.Optional(name),
      limit: Type.Optional(
        Type.Integer({ minimum: 1, maximum: limits.accessLinesMax, default: 100 }),
      ),
    },
    output: Type.Array(refTo(VisitLine)),
  }),
  show: endpoint({
    route: 'GET /services/:id',
    summary: 'Show a service, by its name',
    role: 'viewer',
    input: { id: Id },
    output: refTo(Service),
  }),
  deploy: endpoint({
    route: 'POST /services',
    summary: 'Start a service, or change it',
    description:
      'With the name of one that is there, its replicas are replaced one after the other; if the new ones do not ' +
      'get ready, the old come back. Nothing happens when nothing is different.',
    role: 'submitter of it',
    input: {
      name,
      replicas: Type.Optional(replicas),
      each_node: Type.Optional(eachNode),
      spec: refTo(Spec),
      project: Type.Optional(ComposeProject),
      adopt: Type.Optional(adopt),
      dry_run: Type.Optional(
        Type.Boolean({
          description: 'only say whether it could be: nothing is started or changed',
        }),
      ),
    },
    output: refTo(Service),
    audit: ({ name: subject, dry_run: dryRun }) => ({
      action: 'service.deploy',
      subject,
      ...(dryRun && { details: 'a dry run' }),
    }),
  }),
  checkProject: endpoint({
    route: 'POST /services/check-project',
    summary: 'Check all services of a Compose project for conflicts before deploying any of them',
    description:
      'Returns 409 if a service, a volume or a secret belongs to another project or to none. ' +
      'The request changes nothing.',
    role: 'submitter of it',
    input: {
      project: ComposeProject,
      services: Type.Array(
        Type.Object(
          {
            name,
            replicas: Type.Optional(replicas),
            each_node: Type.Optional(eachNode),
            spec: refTo(Spec),
          },
          closed,
        ),
        { maxItems: limits.servicesMax },
      ),
      secrets: Type.Optional(
        Type.Array(Id, {
          maxItems: limits.secretsMax,
          description: 'names of the secrets that the deploy sets',
        }),
      ),
      adopt: Type.Optional(adopt),
    },
    output: Type.Object({
      adopt: Type.Array(Type.String(), {
        description:
          'services to deploy with `adopt`: those without a project, if the file matches what is already deployed',
      }),
    }),
  }),
  update: endpoint({
    route: 'POST /services/:id/update',
    summary: 'Change something about a service',
    description:
      'What is not named stays. Of variables, resources and requirements each counts by itself.',
    role: 'submitter of it',
    input: { id: Id, change: SpecChange },
    output: refTo(Service),
    audit: ({ id }) => ({ action: 'service.update', subject: id }),
  }),
  scale: endpoint({
    route: 'POST /services/:id/scale',
    summary: 'Say how many replicas of a service there should be',
    role: 'submitter of it',
    input: { id: Id, replicas: Type.Optional(replicas), each_node: Type.Optional(eachNode) },
    output: refTo(Service),
    audit: ({ id, replicas: count, each_node: isEach }) => ({
      action: 'service.scale',
      subject: id,
      details: isEach ? 'each' : String(count),
    }),
  }),
  restart: change('POST /services/:id/restart', 'Replace the replicas of a service by fresh ones'),
  rollback: endpoint({
    route: 'POST /services/:id/rollback',
    summary: 'Go back to what a service was before',
    description:
      'To the newest earlier version that worked, or to the one that is named. It gets a new number, and what was ' +
      'left becomes an earlier version: to roll back twice leads forth again.',
    role: 'submitter of it',
    input: { id: Id, version: Type.Optional(Version) },
    output: refTo(Service),
    audit: ({ id, version }) => ({
      action: 'service.rollback',
      subject: id,
      ...(version !== undefined && { details: `to version ${version}` }),
    }),
  }),
  stop: change('POST /services/:id/stop', 'End the replicas of a service, and keep what it is'),
  start: change('POST /services/:id/start', 'Start a stopped service'),
  remove: endpoint({
    route: 'DELETE /services/:id',
    summary: 'End a service for good',
    role: 'submitter of it',
    input: { id: Id },
    output: refTo(Service),
    audit: ({ id }) => ({ action: 'service.remove', subject: id }),
  }),
});
