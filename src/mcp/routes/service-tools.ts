/** The MCP tools that deploy and operate services. */

import { TaskSpec } from '../../domain/tasks/spec.ts';
import { Type } from '../../lib/schema.ts';
import { closed } from '../../platform/http/api/endpoint.ts';
import { type ServiceView, services } from '../../services/api.ts';
import { specWithoutSecrets } from '../../tasks/controller/task-views.ts';
import { specOf, workloadFields } from './spec-fields.ts';
import { json, pageFields, readOnlyTool, tool, withPageSize } from './tool.ts';

const { name: serviceField, replicas } = services.deploy.input;
const { ports, health, links } = TaskSpec.properties;

function serviceText({ spec, ...service }: ServiceView): string {
  return json({ ...service, spec: spec && specWithoutSecrets(spec) });
}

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
    'pass its ID to task_output for its log, or to explain_task if it is waiting.',
  tag: 'services',
  input: Type.Object({ service: serviceField }, closed),
  run: async ({ callEndpoint }, { service: id }) => [
    serviceText(await callEndpoint('GET /services/:id', { id })),
  ],
});

const deployService = tool({
  name: 'deploy_service',
  title: 'Deploy a service',
  description:
    'Creates a service, or replaces the whole spec of an existing one in a rolling update. With ' +
    '`ports: {"http": {}}`, the program must listen on $PORT, and every client on the network can reach ' +
    'it at the returned URL. Returns at once; use show_service to see when it is ready.',
  role: 'submitter',
  tag: 'services',
  effect: 'destroys',
  input: Type.Object(
    { service: serviceField, ...workloadFields, ports, health, links, replicas },
    closed,
  ),
  run: async (context, { service: name, replicas: count, ...workload }) => {
    const spec = await specOf(context, workload);
    const request = { name, spec, ...(count !== undefined && { replicas: count }) };
    return [serviceText(await context.callEndpoint('POST /services', request))];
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
    serviceText(await callEndpoint('POST /services/:id/scale', { id, ...scale })),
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
    return [serviceText(await callEndpoint(route, { id }))];
  },
});

export const serviceTools = [
  listServices,
  showService,
  deployService,
  scaleService,
  controlService,
];
