/** The MCP tools that deploy and operate services. */

import { projects } from '../../../apps/compose/api.ts';
import { SkipBackup, services } from '../../../apps/services/api.ts';
import { TaskSpec, VolumeMount, VolumeName } from '../../../domain/tasks/spec.ts';
import { toMusterError } from '../../../lib/errors.ts';
import { pick } from '../../../lib/pick.ts';
import { Type } from '../../../lib/schema.ts';
import { closed, Id } from '../../../platform/http/api/endpoint.ts';
import { applyPlan, planArguments } from './planned.ts';
import { specOf, workloadFields } from './spec-fields.ts';
import { json, lines, pageFields, readOnlyTool, tool, withPageSize } from './tool.ts';

const { name: serviceField, replicas, auth } = services.deploy.input;
const { unset, pull } = services.update.input;
const projectFields = pick(projects.deploy.input, ['files', 'pull']);
const changeFields = pick(workloadFields, ['image', 'env', 'resources', 'requirements']);
const serviceFields = {
  ...pick(TaskSpec.properties, ['ports', 'health', 'links', 'secrets']),
  volumes: Type.Optional(
    Type.Record(VolumeName, VolumeMount.properties.target, {
      description: 'mount points by volume name',
    }),
  ),
};

const listServices = readOnlyTool({
  name: 'list_services',
  title: 'List services',
  description: 'Lists services with their state, URL and number of ready replicas.',
  tag: 'services',
  input: Type.Object(pageFields, closed),
  run: async ({ callEndpoint }, query) => {
    const { items, total } = await callEndpoint('GET /services', withPageSize(query));
    return [json({ total, services: items })];
  },
});

const showService = readOnlyTool({
  name: 'show_service',
  title: 'Show a service',
  description:
    'Returns the spec, replicas and earlier versions of a service. Each replica in `tasks` is a task: ' +
    'pass its ID to task_output for its log, or to explain_task if it is waiting. ' +
    '`last_operation` has the outcome of a change that returned an `operation_id`.',
  tag: 'services',
  input: Type.Object({ service: serviceField }, closed),
  run: async ({ callEndpoint }, { service: id }) => {
    const service = await callEndpoint('GET /services/:id', { id });
    const operations = await callEndpoint('GET /data-operations', {});
    const last = operations.findLast((it) => it.services.includes(service.name));
    return [json(service), ...(last ? [json({ last_operation: last })] : [])];
  },
});

const deployService = tool({
  name: 'deploy_service',
  title: 'Deploy a service',
  description:
    'Creates a service, or replaces the whole spec of an existing one in a rolling update. With ' +
    '`ports: {"http": {}}`, the program must listen on $PORT, and every client on the network can reach ' +
    'it at the returned URL. Returns at once; use show_service to see when it is ready. ' +
    'To change only some fields, use update_service.',
  role: 'submitter',
  tag: 'services',
  effect: 'destroys',
  input: Type.Object(
    {
      service: serviceField,
      ...workloadFields,
      ...serviceFields,
      replicas,
      auth,
      ...planArguments,
      skip_backup: SkipBackup,
    },
    closed,
  ),
  run: async (context, { service: name, dry_run: isDryRun, ...fields }) => {
    const {
      replicas: _count,
      auth: _auth,
      plan_id: _id,
      confirmed_losses: _losses,
      skip_backup: _skip,
      ...workload
    } = fields;
    const settings = pick(fields, [
      'replicas',
      'auth',
      'plan_id',
      'confirmed_losses',
      'skip_backup',
    ]);
    const request = { name, spec: await specOf(context, workload), ...settings };
    return await applyPlan(
      await context.callEndpoint('POST /services/plan', request),
      isDryRun,
      (id) => context.callEndpoint('POST /services', { ...id, ...request }),
    );
  },
});

const updateService = tool({
  name: 'update_service',
  title: 'Change a service',
  description:
    'Changes some fields of a service in a rolling update, and keeps the others. Variables, secrets and ' +
    'volumes are merged with the current ones; `unset` removes them.',
  role: 'submitter',
  tag: 'services',
  effect: 'destroys',
  input: Type.Object(
    {
      service: serviceField,
      change: Type.Optional(
        Type.Object(
          {
            ...changeFields,
            command: Type.Optional(workloadFields.command),
            ...serviceFields,
          },
          closed,
        ),
      ),
      unset,
      pull,
      auth,
      ...planArguments,
      skip_backup: SkipBackup,
    },
    closed,
  ),
  run: async ({ callEndpoint }, { service, dry_run: isDryRun, ...fields }) => {
    const request = { id: service, ...fields };
    const plan = await callEndpoint('POST /services/:id/plan', request);
    return await applyPlan(plan, isDryRun, (id) =>
      callEndpoint('POST /services/:id/update', { ...id, ...request }),
    );
  },
});

const projectSource = tool({
  name: 'project_source',
  title: 'Read the Compose files of a project',
  description:
    'Returns the Compose files of the last deployment, without environment files and secrets.',
  role: 'submitter',
  tag: 'services',
  effect: 'reads',
  input: Type.Object({ project: Id }, closed),
  run: async ({ callEndpoint }, { project: id }) => {
    const { files } = await callEndpoint('GET /projects/:id/source', { id });
    return Object.entries(files).map(([path, text]) => lines(`${path}:\n${text}`));
  },
});

const deployProject = tool({
  name: 'deploy_project',
  title: 'Deploy a Compose project',
  description:
    'Creates a project from `files`, such as {"compose.yaml": "…"}, or replaces these files of an ' +
    'existing project and keeps its other files. Use `dry_run` first, to see the diff and any problems.',
  role: 'submitter',
  tag: 'services',
  effect: 'destroys',
  input: Type.Object(
    {
      project: Id,
      ...projectFields,
      ...planArguments,
      skip_backup: SkipBackup,
    },
    closed,
  ),
  run: async ({ callEndpoint }, { project: name, dry_run: isDryRun, files, ...fields }) => {
    const stored = await callEndpoint('GET /projects/:id/source', { id: name }).catch(
      (error: unknown) => {
        if (toMusterError(error).code !== 'NOT_FOUND') throw error;
      },
    );
    const request = {
      ...stored,
      service_settings: {},
      name,
      files: { ...stored?.files, ...files },
      ...fields,
    };
    const plan = await callEndpoint('POST /projects/plan', request);
    return await applyPlan(plan, isDryRun, (id) =>
      callEndpoint('POST /projects', { ...id, ...request }),
    );
  },
});

const scaleService = tool({
  name: 'scale_service',
  title: 'Scale a service',
  description: 'Sets the number of replicas of a service.',
  role: 'submitter',
  tag: 'services',
  effect: 'destroys',
  input: Type.Object({ service: serviceField, replicas }, closed),
  run: async ({ callEndpoint }, { service: id, ...scale }) => [
    json(await callEndpoint('POST /services/:id/scale', { id, ...scale })),
  ],
});

const controlService = tool({
  name: 'control_service',
  title: 'Stop, start, restart, roll back or remove a service',
  description:
    'Changes a service. `stop` keeps its definition, `rollback` deploys the last version that worked, ' +
    'and `remove` deletes the service but keeps its volumes.',
  role: 'submitter',
  tag: 'services',
  effect: 'destroys',
  input: Type.Object(
    {
      service: serviceField,
      action: Type.Enum(['stop', 'start', 'restart', 'rollback', 'remove']),
    },
    closed,
  ),
  run: async ({ callEndpoint }, { service: id, action }) => {
    const route =
      action === 'remove' ? 'DELETE /services/:id' : (`POST /services/:id/${action}` as const);
    return [json(await callEndpoint(route, { id }))];
  },
});

export const serviceTools = [
  listServices,
  showService,
  deployService,
  updateService,
  projectSource,
  deployProject,
  scaleService,
  controlService,
];
