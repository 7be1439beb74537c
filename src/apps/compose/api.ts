/** API schemas and endpoints for Compose projects. */

import { Spec } from '../../core/tasks/api/tasks.ts';
import { AccessItem, Allow } from '../../domain/changes/allow.ts';
import { ChangePlan, FieldChanges, planFields } from '../../domain/changes/plan.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { FileRef, SeedAttributes, TreeEntry } from '../../domain/tasks/spec.ts';
import { pick } from '../../lib/pick.ts';
import { nullable, optional, Texts, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  actionEndpointsFor,
  closed,
  defineEndpoints,
  endpoint,
  Id,
  listEndpoint,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { gatewayLimits } from '../gateway/limits.ts';
import { GatewaySettings } from '../gateway/model/settings.ts';
import { History, PendingOperation, Service, SkipBackup } from '../services/api.ts';
import { serviceLimits } from '../services/limits.ts';
import { serviceStates } from '../services/model/service.ts';
import { sourceOptions } from '../services/projects/model/project.ts';
import { DataOperation } from '../volumes/api.ts';

export const Project = namedObject('Project', {
  name: Type.String(),
  state: Type.Enum([...serviceStates], {
    description: 'the state that most needs attention among the services',
  }),
  node: nullable(
    Type.String({
      description: 'the node that runs the services without replicas or placement rules',
    }),
  ),
  owner: Type.String(),
  services: Type.Array(
    Type.Object({
      key: Type.String({ description: 'name in the Compose file' }),
      service: refTo(Service),
    }),
  ),
  volumes: Type.Array(
    Type.Object({
      name: Type.String(),
      is_anonymous: Type.Boolean({ description: 'declared only by its mount point' }),
      is_copy: Type.Boolean({
        description: 'a read-only copy of a directory, which holds no data of its own',
      }),
    }),
  ),
  bind_volumes: Type.Array(Type.String(), {
    description:
      'the volumes that hold the data of bind mounts; they outlive the project, so `volumes` omits them',
  }),
  loss_id: Type.Optional(
    Type.String({ description: 'identifies the data that a removal with `volumes` would delete' }),
  ),
  secrets: Texts,
  access: Type.Array(Type.String(), {
    description: 'the paths and other access that the project may use',
  }),
  created_at: Time,
  deployed_at: Time,
});
export type ProjectView = Wire<typeof Project>;

const Diagnostics = (description: string) =>
  Type.Array(
    Type.Object({
      file: Type.String(),
      line: Type.Integer(),
      key: Type.String({ description: 'such as `services.web.ports`; may be empty' }),
      message: Type.String(),
    }),
    { description },
  );

export const ProjectPlan = namedObject('ProjectPlan', {
  name: Type.String(),
  plan_id: ChangePlan.properties.plan_id,
  losses: ChangePlan.properties.losses,
  is_source_changed: Type.Boolean({
    description: 'whether the files, options or secrets differ from those of the last deployment',
  }),
  verdict: Type.Enum(['deployable', 'needs_permissions', 'invalid']),
  node: nullable(Type.String({ description: 'the node that runs the colocated services' })),
  services: Type.Array(
    Type.Object({
      key: Type.String({ description: 'name in the Compose file' }),
      name: Type.String({ description: 'name in the cluster' }),
      action: Type.Enum(['create', 'update', 'keep', 'remove']),
      changes: FieldChanges,
      image: nullable(
        Type.String({ description: 'null if the image is built, or if there is none' }),
      ),
      is_built: Type.Boolean(),
      is_colocated: Type.Boolean(),
      replicas: nullable(Type.Integer({ description: 'null for one replica on each node' })),
      restart: Type.String(),
      ports: Type.Array(Type.String(), { description: 'published ports, as in Compose' }),
      volumes: Texts,
      url: nullable(
        Type.String({
          description:
            'null if the service has no public port, or is removed; assumes port 443 if no gateway runs yet',
        }),
      ),
      ...GatewaySettings.properties,
    }),
    { description: 'in the order in which they start' },
  ),
  problems: Diagnostics('why the project cannot be deployed'),
  notes: Diagnostics('where Muster differs from Docker Compose'),
  permissions: Type.Array(
    Type.Object({
      reason: Type.String(),
      node: nullable(
        Type.String({ description: 'where to run the command; null for any machine' }),
      ),
      command: Type.String({ description: 'the command that grants the permission' }),
      is_flag: Type.Optional(
        Type.Boolean({
          description: '`command` holds only the flags for `allow` or `confirmed_losses`',
        }),
      ),
    }),
  ),
  access: Type.Array(AccessItem, {
    description:
      'what the project uses outside its directory without an earlier approval; each name must be in `allow`',
  }),
  writes_to_origin: Type.Boolean({
    description: 'whether a service writes to a path of the client’s node',
  }),
  new_volumes: Type.Array(Type.Object({ name: Type.String(), node: Type.String() }), {
    description: 'the named and anonymous volumes that start empty, unless they are imported first',
  }),
  uploads: Type.Array(Type.String(), {
    description: 'the entries of `paths` that need their `files` for a deployment',
  }),
});
export type ProjectPlanView = Wire<typeof ProjectPlan>;

const path = Type.String({ minLength: 1, maxLength: 4096 });
const absolutePath = (description: string) =>
  Type.String({ maxLength: 4096, pattern: '^/[^\\u0000]*$', description });
const list = (description: string) =>
  Type.Array(path, { maxItems: serviceLimits.projectServicesMax, description });
const entriesMax = 2000;
const names = Type.Array(path, { maxItems: entriesMax });

const source = {
  files: Type.Record(Type.String(), Type.String({ maxLength: serviceLimits.composeFileBytesMax }), {
    maxProperties: entriesMax,
    description:
      'the text of the Compose files, `.env`, environment files and secret files, by absolute or relative path',
  }),
  ...optional({
    name: Type.String({
      pattern: '^[a-z0-9][a-z0-9_-]*$',
      maxLength: 100,
      description:
        'project name; default: `COMPOSE_PROJECT_NAME`, the top-level `name`, or the name of `directory`',
    }),
    directory: absolutePath('project directory, against which relative paths are resolved'),
    compose_files: list('the files to merge, in order; default: `compose.yaml`'),
    env_files: list('the files to read instead of `.env`'),
    profiles: list('profiles to enable'),
    services: list('deploy only these services and their dependencies'),
    no_deps: Type.Boolean({
      description: 'neither start nor update the dependencies of `services`',
    }),
    scale: Type.Record(
      Type.String(),
      Type.Integer({ minimum: 0, maximum: gatewayLimits.serviceReplicasMax }),
      {
        maxProperties: serviceLimits.projectServicesMax,
        description:
          'replica counts by service, which override the files until the next deployment',
      },
    ),
    environment: Type.Record(
      Type.String(),
      Type.String({ maxLength: taskLimits.argumentBytesMax }),
      {
        maxProperties: entriesMax,
        description: 'variables for interpolation, which take precedence over `.env`',
      },
    ),
    paths: Type.Record(
      Type.String(),
      Type.Object(
        {
          type: Type.Enum(['file', 'directory']),
          attributes: Type.Optional(SeedAttributes),
          is_too_large: Type.Optional(
            Type.Boolean({
              description: 'the node must share the path, because it cannot be copied',
            }),
          ),
          files: Type.Optional(
            Type.Array(TreeEntry, {
              maxItems: serviceLimits.copiedFilesMax,
              description: 'the uploaded content',
            }),
          ),
        },
        closed,
      ),
      {
        maxProperties: entriesMax,
        description: 'the sources of bind mounts, configs and builds that exist on the client',
      },
    ),
    build_contexts: Type.Record(
      Type.String(),
      Type.Object(
        { sha256: FileRef.properties.sha256, size_bytes: FileRef.properties.size_bytes },
        closed,
      ),
      {
        maxProperties: serviceLimits.projectServicesMax,
        description: 'the uploaded tar archive of each service that has `build`',
      },
    ),
    node: Type.String({
      minLength: 1,
      maxLength: 256,
      description: 'name or selector of the node for the project',
    }),
    gateway: Type.Object(optional(GatewaySettings.properties), {
      ...closed,
      description:
        'settings for the services that serve HTTP, which take precedence over `x-muster`; `domains` and `models` need exactly one such service',
    }),
    allow: Allow,
    client_access: Type.Array(AccessItem, {
      maxItems: entriesMax,
      description:
        'the shell variables and outside files that the client has read; each user approves them once',
    }),
    force_recreate: Type.Boolean({
      description: 're-create unchanged containers too, which discards their files',
    }),
    image_volumes: Type.Record(
      Type.String(),
      Type.Array(absolutePath('a mount point'), { maxItems: 64 }),
      {
        maxProperties: serviceLimits.projectServicesMax,
        description:
          'for each new service, the `VOLUME` paths of its image whose data the client will import; see `new_volumes`',
      },
    ),
    isolation: Type.Enum(['sandbox', 'container'], {
      description:
        '`sandbox` keeps the project out of Docker and Podman, and `container` allows them again; default: as in the last deployment',
    }),
    allow_untrusted: Type.Boolean({ description: 'allow untrusted nodes' }),
    origin: Type.Object(
      {
        node_id: Type.String({ maxLength: 64 }),
        directory: absolutePath('the directory that the user selected, which no file can change'),
      },
      {
        ...closed,
        description:
          'the node on which the client runs; bind mounts use its own paths if it is managed and the caller is an admin',
      },
    ),
    node_directory: absolutePath('the directory on the node to which relative bind mounts refer'),
    copy: Type.Boolean({ description: 'copy the sources of relative bind mounts in any case' }),
    pull: Type.Boolean({
      description: 'look up the tags of images again; by default, services keep their digests',
    }),
    service_settings: Type.Record(
      Type.String(),
      Type.Object(optional({ ...GatewaySettings.properties, stopped: Type.Boolean() }), closed),
      {
        maxProperties: serviceLimits.projectServicesMax,
        description: 'settings of single services, which take precedence over `x-muster`',
      },
    ),
    revision: Type.String({
      maxLength: 64,
      description: 'identifies the stored files that were edited; replacing others is a loss',
    }),
    withheld: Type.Object(optional({ files: names, variables: names, secrets: names }), {
      ...closed,
      description:
        'what keeps the value that it has in the cluster, unless the request supplies one',
    }),
    masked_files: Type.Record(
      Type.String(),
      Type.String({ maxLength: serviceLimits.composeFileBytesMax }),
      {
        description:
          'withheld environment files, in which a line `NAME=<hidden>` stands for the stored line',
      },
    ),
  }),
  ...planFields,
  skip_backup: SkipBackup,
};

/** The part of a deployment request that describes the project, except for its files and variables. */
export const projectOptions = pick(source, [...sourceOptions, 'service_settings', 'withheld']);

const ProjectSource = Type.Object({
  ...projectOptions,
  ...pick(source, ['files', 'masked_files', 'environment', 'revision']),
  name: Type.String(),
});
export type ProjectSourceView = Wire<typeof ProjectSource>;

/** A project in a backup. It has no field with which a deployment could approve itself. */
export const SavedProject = Type.Object(
  { ...projectOptions, ...pick(source, ['files', 'environment', 'image_volumes']) },
  closed,
);

const change = actionEndpointsFor('project', refTo(Project));

export const projects = defineEndpoints('services', {
  list: listEndpoint({
    route: 'GET /projects',
    summary: 'List Compose projects',
    role: 'viewer',
    output: refTo(Project),
  }),
  show: endpoint({
    route: 'GET /projects/:id',
    summary: 'Show a Compose project, by name',
    role: 'viewer',
    input: {
      id: Id,
      directory: Type.Optional(
        absolutePath('fail if the project was deployed from another directory'),
      ),
    },
    output: refTo(Project),
  }),
  source: endpoint({
    route: 'GET /projects/:id/source',
    summary: 'Get the request that deploys a Compose project again, with its files',
    description:
      'Only for callers who may read its specs and deploy it again. The values of secrets are always withheld.',
    role: 'owner',
    input: {
      id: Id,
      show_values: Type.Optional(
        Type.Boolean({ description: 'include environment files and shell variables' }),
      ),
      mask_secrets: Type.Optional(
        Type.Boolean({ description: 'with `show_values`: include `masked_files`' }),
      ),
    },
    output: ProjectSource,
  }),
  history: endpoint({
    route: 'GET /projects/:id/history',
    summary: 'List the changes to the services of a project, newest first',
    role: 'owner',
    input: { id: Id, show_values: planFields.show_values },
    output: History,
  }),
  plan: endpoint({
    route: 'POST /projects/plan',
    summary: 'Plan the deployment of a Compose project',
    description:
      'Changes nothing, and needs no images or uploads. Problems in the files are part of a successful response. ' +
      'A pasted file needs only `{ "name": "shop", "files": { "compose.yaml": "…" } }`.',
    role: 'owner',
    input: source,
    output: refTo(ProjectPlan),
  }),
  deploy: endpoint({
    route: 'POST /projects',
    summary: 'Deploy a Compose project',
    description:
      'Creates, updates and removes services and secrets in one transaction, and does not wait for them to start. ' +
      'Fails with 400 if the plan has problems, and with 403 if it lacks permissions.',
    role: 'owner',
    input: source,
    output: Type.Object({
      plan: refTo(ProjectPlan),
      project: refTo(Project),
      operation_id: PendingOperation,
    }),
    audit: ({ name = '' }) => ({ action: 'project.deploy', subject: name }),
  }),
  oneOff: endpoint({
    route: 'GET /projects/:id/one-off',
    summary: 'Get the spec of a one-off task for a service of a project',
    description:
      'The task has the image, variables, storage and networks of the service, but no ports. Set its `command`, and submit it to POST /api/v1/tasks.',
    role: 'owner',
    input: {
      id: Id,
      service: Type.String({ maxLength: 256, description: 'name in the Compose file' }),
      directory: Type.Optional(
        absolutePath('the directory from which the project name was derived'),
      ),
      scheduled: Type.Optional(
        Type.Boolean({
          description:
            'return the spec for POST /api/v1/schedules, whose runs follow updates of the service',
        }),
      ),
    },
    output: Type.Object({
      spec: refTo(Spec),
      dependencies: Type.Array(Type.String(), {
        description: 'the cluster’s names of the services that it needs, also indirectly',
      }),
    }),
  }),
  stop: change('POST /projects/:id/stop', 'Stop the services of a project, dependants first'),
  start: change('POST /projects/:id/start', 'Start the services of a project'),
  restart: change(
    'POST /projects/:id/restart',
    'Replace the replicas of a project, dependencies first',
  ),
  remove: endpoint({
    route: 'DELETE /projects/:id',
    summary: 'Remove a project with its services and secrets',
    description:
      'Stops the services, dependants first. Returns at once. `GET /data-operations/{id}/wait` returns the result.',
    role: 'owner',
    input: {
      id: Id,
      keep_secrets: Type.Optional(Type.Boolean()),
      volumes: Type.Optional(
        Type.Boolean({ description: 'also delete its volumes and their data' }),
      ),
      loss_id: Type.Optional(
        Type.String({
          maxLength: 64,
          description: '`volumes` applies only if the project still has this `loss_id`',
        }),
      ),
    },
    output: refTo(DataOperation),
    audit: ({ id }) => ({ action: 'project.remove', subject: id }),
  }),
});
