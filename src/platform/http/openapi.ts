/** Generates the OpenAPI 3.1 document from the registered routes. */
import type { FastifySchema } from 'fastify';
import type { TSchema } from '../../lib/schema.ts';
import { namedSchemas } from './api/endpoint.ts';
import type { App } from './app-types.ts';
import { sessionCookieName } from './model/session-cookie.ts';
import { requestExamples } from './request-examples.ts';

interface RouteSchema extends FastifySchema {
  readonly params?: TSchema;
  readonly querystring?: TSchema;
  readonly headers?: TSchema;
  readonly body?: TSchema;
  readonly response?: Readonly<Record<string, object>>;
}

interface Route extends RouteSchema {
  readonly methods: readonly string[];
  readonly url: string;
}

const tags = [
  { name: 'tasks', description: 'Tasks, job arrays and schedules' },
  {
    name: 'services',
    description:
      'Services and Compose projects, with their secrets, volumes, backups and certificates',
  },
  { name: 'memory', description: 'Remote memory' },
  { name: 'terminals', description: 'Interactive shells in tasks and on nodes' },
  { name: 'commands', description: 'Remote execution of CLI commands' },
  { name: 'files', description: 'Inputs, outputs and standard input of tasks' },
  { name: 'nodes', description: 'Nodes, GPUs and enrolment' },
  {
    name: 'cluster',
    description: 'Cluster status, controllers, events, alerts, policies, pools and the CA',
  },
  { name: 'keys', description: 'API keys' },
  { name: 'users', description: 'User accounts' },
  { name: 'sessions', description: 'Console sessions' },
  { name: 'text', description: 'Plain-text output for shells, scripts and text browsers' },
  { name: 'metrics', description: 'Prometheus metrics' },
  { name: 'audit', description: 'Audit log' },
  { name: 'node', description: 'The local daemon' },
  { name: 'joining', description: 'Endpoints for machines that are joining the cluster' },
  { name: 'health', description: 'Liveness and readiness checks' },
];

/** Replaces Fastify's parameter name `*`, which client generators cannot use as an identifier. */
const wildcardName = 'path';

const info = {
  title: 'Muster',
  description:
    'REST API of the Muster cluster manager. JSON responses are wrapped in an envelope. Errors contain a ' +
    'message, details and a suggestion. Paginated lists return at most 100 items per page.',
};

const securitySchemes = {
  key: { type: 'http', scheme: 'bearer', description: 'An API key' },
  header: { type: 'apiKey', in: 'header', name: 'X-API-Key' },
  session: { type: 'apiKey', in: 'cookie', name: sessionCookieName },
};

/** Returns a function that builds the OpenAPI document on first use. Call this before adding routes. */
export function describeApi(app: App, version: string): () => object {
  const routes: Route[] = [];
  app.addHook('onRoute', ({ method, url, schema = {} }) => {
    // Fastify types the schemas as unknown; all routes build them with lib/schema.ts.
    routes.push({ ...(schema as RouteSchema), methods: [method].flat(), url });
  });
  let document: object | undefined;
  return () => (document ??= documentOf(routes, version));
}

function documentOf(routes: readonly Route[], version: string): object {
  const schemas = Object.fromEntries(namedSchemas.map((one) => [one.$id, toOpenApiSchema(one)]));
  const paths: Record<string, Record<string, object>> = {};
  for (const { methods, url, ...route } of routes) {
    // Node-to-node routes are not part of the public API.
    if (route.hide || route.tags?.includes('internal')) continue;
    // HEAD is implied by GET.
    const named = methods.filter((method) => method !== 'HEAD');
    const path = url.replaceAll(/:(\w+)|\*/g, (_, name = wildcardName) => `{${name}}`);
    for (const method of named) {
      const operationId = operationIdOf(method, url);
      const operation = { operationId, ...operationOf(route, requestExamples[operationId]) };
      paths[path] = { ...paths[path], [method.toLowerCase()]: operation };
    }
  }
  return {
    openapi: '3.1.0',
    info: { ...info, version },
    components: { securitySchemes, schemas },
    paths,
    security: [{ key: [] }, { header: [] }, { session: [] }],
    tags,
  };
}

/** Derives an id from the method and path: `POST /api/v1/tasks/:id/cancel` is `postTasksByIdCancel`. */
function operationIdOf(method: string, url: string): string {
  const path = url
    .replace(/^\/api\/v1/, '')
    .replaceAll(':', 'by/')
    .replace('*', 'by/path');
  const words = path.match(/[a-z0-9]+/gi) ?? [];
  const capitalised = words.map((word) => word.charAt(0).toUpperCase() + word.slice(1));
  return [method.toLowerCase(), ...capitalised].join('');
}

function operationOf(schema: RouteSchema, example: object | undefined): object {
  const {
    summary,
    tags: operationTags,
    description,
    security,
    params,
    querystring,
    headers,
    body,
  } = schema;
  const parameters = [
    ...parametersOf('query', querystring),
    ...parametersOf('path', params),
    ...parametersOf('header', headers),
  ];
  return {
    summary,
    tags: operationTags,
    description,
    ...(body && { requestBody: { required: true, ...contentOf(body, example) } }),
    ...(parameters.length > 0 && { parameters }),
    ...(security && { security }),
    responses: Object.fromEntries(
      Object.entries(schema.response ?? {}).map(([status, response]) => [
        status.toUpperCase(),
        responseOf(response),
      ]),
    ),
  };
}

function parametersOf(
  where: 'query' | 'path' | 'header',
  { properties = {}, required = [] }: JsonSchema = {},
): object[] {
  return Object.entries(properties).map(([name, property]) => {
    const { description, ...type }: JsonSchema = property;
    return {
      schema: toOpenApiSchema(type),
      in: where,
      name: name === '*' ? wildcardName : name,
      required: where === 'path' || required.includes(name),
      ...(description !== undefined && { description }),
    };
  });
}

function responseOf(schema: JsonSchema): object {
  const { description = '' } = schema;
  return schema.type === 'null' ? { description } : { description, ...contentOf(schema) };
}

/** The content type is JSON unless the schema declares its own `content`. */
function contentOf(schema: JsonSchema, example?: object): object {
  const content = schema.content ?? {
    'application/json': { schema: toOpenApiSchema(schema), example },
  };
  return { content };
}

/** The schema keywords that this module reads. Other keywords are copied unchanged. */
interface JsonSchema {
  readonly type?: unknown;
  readonly description?: string;
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, TSchema>>;
  readonly patternProperties?: object;
  readonly $id?: string;
  readonly content?: object;
}

/** Converts a schema to its OpenAPI form, with references that point to `components`. */
function toOpenApiSchema(schema: unknown): unknown {
  if (Array.isArray(schema)) return schema.map(toOpenApiSchema);
  if (typeof schema !== 'object' || schema === null) return schema;
  if ('$ref' in schema) {
    return { $ref: `#/components/schemas/${String(schema.$ref).replace('#', '')}` };
  }
  const { $id: _id, patternProperties, ...rest }: JsonSchema = schema;
  const entries = Object.entries(rest).map(([key, value]): [string, unknown] =>
    // Some OpenAPI tools do not support `const`.
    key === 'const' ? ['enum', [value]] : [key, toOpenApiSchema(value)],
  );
  const copy = Object.fromEntries(entries);
  if (patternProperties === undefined) return copy;
  // All values of a record have the same schema, whatever the key pattern.
  return { ...copy, additionalProperties: toOpenApiSchema(Object.values(patternProperties)[0]) };
}
