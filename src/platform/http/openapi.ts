import type { FastifySchema } from 'fastify';
import { sessionCookieName } from '../../gateway/model/cookie-redactor.ts';
import type { TSchema } from '../../lib/schema.ts';
import type { ApiDocument } from '../../web/routes/pages.ts';
import { namedSchemas } from './api/endpoint.ts';
import type { App } from './app-types.ts';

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
  { name: 'tasks', description: 'Work that runs to completion' },
  { name: 'services', description: 'Work that is kept running, its secrets and volumes' },
  { name: 'memory', description: 'Memory that nodes lend to programs' },
  { name: 'terminals', description: 'Shells in attempts and on nodes' },
  { name: 'commands', description: 'The command line of the cluster, at a node' },
  { name: 'files', description: 'Inputs, outputs and standard input of tasks' },
  { name: 'nodes', description: 'The machines of the cluster' },
  { name: 'cluster', description: 'The cluster as a whole' },
  { name: 'keys', description: 'API keys' },
  { name: 'users', description: 'Accounts of people' },
  { name: 'sessions', description: 'Who is signed in' },
  { name: 'text', description: 'For shells, scripts and text browsers' },
  { name: 'metrics', description: 'For Prometheus' },
  { name: 'audit', description: 'What was changed, by whom' },
  { name: 'node', description: 'The daemon that answers' },
  { name: 'joining', description: 'For machines that are no members yet' },
  { name: 'internal', description: 'For nodes' },
  { name: 'health', description: 'For those who watch' },
];

const info = {
  title: 'Muster',
  description:
    'One cluster out of the machines you already have. Answers are JSON in an envelope; errors say what ' +
    'happened, the particulars, and what to do. Lists have pages of at most 100 items.',
};

const securitySchemes = {
  key: { type: 'http', scheme: 'bearer', description: 'An API key' },
  header: { type: 'apiKey', in: 'header', name: 'X-API-Key' },
  session: { type: 'apiKey', in: 'cookie', name: sessionCookieName },
};

/** Returns a function that builds the OpenAPI document on first use. Call this before adding routes. */
export function describeApi(app: App, version: string): () => ApiDocument {
  const routes: Route[] = [];
  app.addHook('onRoute', ({ method, url, schema = {} }) => {
    // Fastify types the schemas as unknown; all routes build them with lib/schema.ts.
    routes.push({ ...(schema as RouteSchema), methods: [method].flat(), url });
  });
  let document: ApiDocument | undefined;
  return () => (document ??= documentOf(routes, version));
}

function documentOf(routes: readonly Route[], version: string): ApiDocument {
  const schemas = Object.fromEntries(namedSchemas.map((one) => [one.$id, shown(one)]));
  const paths: Record<string, Record<string, object>> = {};
  for (const { methods, url, ...route } of routes) {
    if (route.hide) continue;
    // HEAD is implied by GET.
    const named = methods.filter((method) => method !== 'HEAD');
    const path = url.replaceAll(/:(\w+)|\*/g, (part, name = part) => `{${name}}`);
    for (const method of named) {
      paths[path] = { ...paths[path], [method.toLowerCase()]: operationOf(route) };
    }
  }
  const document = {
    openapi: '3.1.0',
    info: { ...info, version },
    components: { securitySchemes, schemas },
    paths,
    security: [{ key: [] }, { header: [] }, { session: [] }],
    tags,
  };
  // The page looks at the schemas as they are shown.
  return document as ApiDocument;
}

function operationOf(schema: RouteSchema): object {
  const { summary, tags: own, description, security, params, querystring, headers, body } = schema;
  const parameters = [
    ...parametersOf('query', querystring),
    ...parametersOf('path', params),
    ...parametersOf('header', headers),
  ];
  return {
    summary,
    tags: own,
    description,
    ...(body && { requestBody: { required: true, ...contentOf(body) } }),
    ...(parameters.length > 0 && { parameters }),
    ...(security && { security }),
    responses: Object.fromEntries(
      Object.entries(schema.response ?? {}).map(([status, answer]) => [
        status.toUpperCase(),
        answerOf(answer),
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
      schema: shown(type),
      in: where,
      name,
      required: where === 'path' || required.includes(name),
      ...(description !== undefined && { description }),
    };
  });
}

function answerOf(schema: JsonSchema): object {
  const { description = '' } = schema;
  return schema.type === 'null' ? { description } : { description, ...contentOf(schema) };
}

/** JSON, unless the schema itself says of what types it is. */
function contentOf(schema: JsonSchema): object {
  const content = schema.content ?? { 'application/json': { schema: shown(schema) } };
  return { content };
}

/** What is looked at of a schema; the rest is handed on. */
interface JsonSchema {
  readonly type?: unknown;
  readonly description?: string;
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, TSchema>>;
  readonly patternProperties?: object;
  readonly $id?: string;
  readonly content?: object;
}

/** A schema as others read it: references lead into the document. */
function shown(schema: unknown): unknown {
  if (Array.isArray(schema)) return schema.map(shown);
  if (typeof schema !== 'object' || schema === null) return schema;
  if ('$ref' in schema) {
    return { $ref: `#/components/schemas/${String(schema.$ref).replace('#', '')}` };
  }
  const { $id: _id, patternProperties, ...rest }: JsonSchema = schema;
  const entries = Object.entries(rest).map(([key, value]): [string, unknown] =>
    // Not all that read the document know `const`.
    key === 'const' ? ['enum', [value]] : [key, shown(value)],
  );
  const copy = Object.fromEntries(entries);
  if (patternProperties === undefined) return copy;
  // Whatever the keys look like, their values are of one kind.
  return { ...copy, additionalProperties: shown(Object.values(patternProperties)[0]) };
}
