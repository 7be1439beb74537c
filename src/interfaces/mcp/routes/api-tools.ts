/** The MCP tools that reach the rest of the API, which has too many endpoints for a tool each. */

import { apiResources, type Route } from '../../../client/api.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Type } from '../../../lib/schema.ts';
import { type ApiEndpoint, closed } from '../../../platform/http/api/endpoint.ts';
import { readableRoutes } from './readable-routes.ts';
import { json, lines, readOnlyTool, type ToolContext, tool } from './tool.ts';

/** An allow list, because an assistant must not create or receive credentials. */
const resources = [
  ...([
    'alerts',
    'applicationBackups',
    'arrays',
    'certificates',
    'cluster',
    'controllers',
    'disks',
    'events',
    'failurePlans',
  ] as const),
  ...([
    'files',
    'grants',
    'imageUpdates',
    'memory',
    'nodes',
    'orphans',
    'policies',
    'pools',
    'projects',
    'receipts',
    'schedules',
  ] as const),
  ...(['secrets', 'services', 'taskInsights', 'tasks', 'timeouts', 'usage', 'volumes'] as const),
];
/** These changes return credentials, give others access, or have a narrower tool. */
const excluded =
  /\/receipts|^POST \/(memory\/access|grants|arrays)$|^POST \/(services|projects|schedules)(\/:id)?(\/plan|\/update|\/rollback\/plan)?$/;

/** The only changes for admins that are offered. The others change nodes, rules or trust. */
const maintenance: ReadonlySet<string> = new Set<Route>([
  'POST /image-updates/schedule',
  'POST /pools/:id/pause',
  'POST /pools/:id/resume',
  'POST /files/prune',
  'POST /alerts/:id/acknowledge',
  'POST /alerts/silences',
  'DELETE /alerts/silences/:id',
  'POST /nodes/:id/prune',
]);

const endpoints = resources
  .flatMap((name) => Object.values<ApiEndpoint>(apiResources[name]))
  .filter(({ role, route }) =>
    route.startsWith('GET ')
      ? readableRoutes.has(route)
      : maintenance.has(route) ||
        (['viewer', 'submitter', 'owner'].includes(role) && !excluded.test(route)),
  );

const routeField = Type.String({
  maxLength: 128,
  description: 'As `list_endpoints` shows it: `GET /nodes/:id/disk`',
});
const Call = Type.Object(
  {
    route: routeField,
    input: Type.Optional(
      Type.Record(Type.String(), Type.Unknown(), {
        description: 'Path, query and body parameters: `{"id":"nas"}`',
      }),
    ),
  },
  closed,
);

function find(route: string, among = endpoints): ApiEndpoint {
  const found = among.find((endpoint) => endpoint.route === route);
  if (found) return found;
  throw new MusterError('NOT_FOUND', `this tool does not offer ${route}`, {
    suggestion:
      'see list_endpoints; use read_endpoint for GET, and call_endpoint for other methods',
  });
}

async function call(context: ToolContext, isRead: boolean, route: string, input: object = {}) {
  find(
    route,
    endpoints.filter((endpoint) => readableRoutes.has(endpoint.route) === isRead),
  );
  if ('allow' in input)
    throw new MusterError('PERMISSION_DENIED', 'an MCP client cannot approve anything', {
      suggestion: 'the user can make this change with --allow, or in the console',
    });
  const client = await context.connect();
  // The route exists, and the API server validates the input.
  return [json(await client.request(route as Route, input))];
}

const listEndpoints = readOnlyTool({
  name: 'list_endpoints',
  title: 'List API endpoints',
  description:
    'Lists the operations for which no other tool exists: volumes, backups, replication, projects, secrets, alerts, ' +
    'disk space, usage and more. With `route`, returns the parameters of one.',
  input: Type.Object({ route: Type.Optional(routeField) }, closed),
  async run(_context, { route }) {
    if (route === undefined)
      return [lines(endpoints.map((one) => `${one.route}: ${one.summary}`).join('\n'))];
    const { summary, description, role, input } = find(route);
    return [json({ summary, description, role, input: Type.Object(input) })];
  },
});

const readEndpoint = readOnlyTool({
  name: 'read_endpoint',
  title: 'Read from the API',
  description:
    'Calls a GET endpoint from `list_endpoints`, such as `GET /volumes` or `GET /alerts`.',
  input: Call,
  run: (context, { route, input }) => call(context, true, route, input),
});

const callEndpoint = tool({
  name: 'call_endpoint',
  title: 'Change the cluster through the API',
  description:
    'Calls a POST or DELETE endpoint from `list_endpoints`. Some of them delete data, so confirm with the user first.',
  role: 'submitter',
  effect: 'destroys',
  input: Call,
  run: (context, { route, input }) => call(context, false, route, input),
});

export const apiTools = [listEndpoints, readEndpoint, callEndpoint];
