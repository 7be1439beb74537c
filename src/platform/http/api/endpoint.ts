/** Types and helpers for declaring REST endpoints and their named schemas. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { filterLengthMax } from '../../../lib/list-query.ts';
import { type Static, type TSchema, Type, target, type Wire } from '../../../lib/schema.ts';

type Fields = Readonly<Record<string, TSchema>>;
// oxlint-disable-next-line typescript/no-generated-empty-object-type -- some endpoints have no input
type Nothing = Record<never, TSchema>;
type FieldsOf<In extends Fields> = Wire<ReturnType<typeof Type.Object<In>>>;
type Address = `${'GET' | 'POST' | 'DELETE'} /${string}`;

/** The audit log entry for a change. */
export interface AuditLine {
  /** E.g. `key.create`. */
  readonly action: string;
  /** The target of the action. */
  readonly subject: string;
  readonly details?: string;
}

/** The declaration of one endpoint. */
export interface EndpointDeclaration<
  Path extends string = string,
  In extends Fields = Fields,
  Out extends TSchema = TSchema,
> {
  /**
   * Method and path under `/api/v1`. Path parameters are fields of `input`. The remaining fields
   * are sent in the query string (GET and DELETE) or in the body (POST).
   */
  readonly route: Path;
  readonly summary: string;
  /** Further documentation, shown after the summary. */
  readonly description?: string;
  readonly role: RoleRequirement;
  readonly input: In;
  /** The response schema. For a paginated list, the schema of one item. */
  readonly output: Out;
  readonly isPaged?: boolean;
  /** Whether the endpoint creates a resource and responds with 201 instead of 200. */
  readonly creates?: boolean;
  /** Builds the audit log entry. Absent for read-only endpoints. */
  audit?(input: FieldsOf<In>): AuditLine;
}

/**
 * An endpoint declaration with its OpenAPI tag. The route, documentation, authorisation checks,
 * audit entry and client types are all derived from this object.
 */
export interface ApiEndpoint<
  Path extends string = string,
  In extends Fields = Fields,
  Out extends TSchema = TSchema,
> extends EndpointDeclaration<Path, In, Out> {
  /** The OpenAPI tag, which also determines the API key scope. */
  readonly part: string;
}

/** The endpoints of a resource, keyed by the names of their handlers. */
export type ApiEndpoints = Readonly<Record<string, ApiEndpoint>>;

/** Declares an endpoint. `input` can be omitted if there is none. */
export function endpoint<
  const Path extends Address,
  Out extends TSchema,
  In extends Fields = Nothing,
>(
  declaration: Omit<EndpointDeclaration<Path, In, Out>, 'isPaged' | 'input'> & {
    readonly input?: In;
  },
): EndpointDeclaration<Path, In, Out> {
  // When `input` is omitted, `In` defaults to `Nothing`.
  return { input: {} as In, ...declaration };
}

/** Declares the endpoints of a resource under one OpenAPI tag. */
export function defineEndpoints<All extends Readonly<Record<string, EndpointDeclaration>>>(
  part: string,
  all: All,
) {
  const entries = Object.entries(all).map(([name, declaration]) => [
    name,
    { part, ...declaration },
  ]);
  // The keys are unchanged, and each value gains `part`.
  return Object.fromEntries(entries) as {
    readonly [Name in keyof All]: All[Name] & Pick<ApiEndpoint, 'part'>;
  };
}

export const pageFields = {
  page: Type.Optional(Type.Integer({ minimum: 1, maximum: 1_000_000, default: 1 })),
  page_size: Type.Optional(
    Type.Integer({ minimum: 1, maximum: taskLimits.pageSizeMax, default: taskLimits.pageSizeMax }),
  ),
};

/** The parameters of a list that is filtered and sorted with `compileListQuery`. */
export const listQueryFields = {
  filter: Type.Optional(
    Type.String({ maxLength: filterLengthMax, description: 'as in the filter box of the console' }),
  ),
  sort: Type.Optional(
    Type.String({ maxLength: 32, description: 'a column key; prefix `-` for descending order' }),
  ),
};

/** Declares a paginated list endpoint. */
export function listEndpoint<
  const Path extends Address,
  Out extends TSchema,
  In extends Fields = Nothing,
>(
  declaration: Omit<
    EndpointDeclaration<Path, In, Out>,
    'isPaged' | 'audit' | 'creates' | 'input'
  > & {
    readonly input?: In;
  },
) {
  const { input } = endpoint(declaration);
  return { ...declaration, input: { ...input, ...pageFields }, isPaged: true as const };
}

/** One page of a list, and the total number of items. */
export interface Page<Item> {
  readonly items: readonly Item[];
  readonly total: number;
}

/** A page of a list that accepts the cursor `after`. After a cursor, the list is not counted again. */
export interface CursorPage<Item> {
  readonly items: readonly Item[];
  readonly total?: number | undefined;
  /** Replaces `total` in the result of a handler. */
  readonly hasNext?: boolean;
}

export type Input<It extends ApiEndpoint> = FieldsOf<It['input']>;
export type Output<It extends ApiEndpoint> = It extends { readonly isPaged: true }
  ? 'after' extends keyof It['input']
    ? CursorPage<Wire<It['output']>>
    : Page<Wire<It['output']>>
  : Wire<It['output']>;

/** The handlers of a resource. They do not deal with HTTP, roles or the audit log. */
export type Operations<All extends ApiEndpoints, Call> = {
  readonly [Name in keyof All]: (
    input: Input<All[Name]>,
    call: Call,
  ) => Promise<Output<All[Name]>> | Output<All[Name]>;
};

/** Converts a page number and size to an offset and limit. */
export function sliceOf(query: { readonly page?: number; readonly page_size?: number }) {
  const { page = 1, page_size: limit = taskLimits.pageSizeMax } = query;
  return { offset: (page - 1) * limit, limit };
}

/** Returns the requested page of an in-memory list. */
export function pageOf<Item>(
  all: readonly Item[],
  query: { readonly page?: number; readonly page_size?: number },
): Page<Item> {
  const { offset, limit } = sliceOf(query);
  return { items: all.slice(offset, offset + limit), total: all.length };
}

/** Maps each access level that a route can require to its description in the OpenAPI document. */
export const roleRequirements = {
  guest: 'Requires any role, including `guest`.',
  viewer: 'Requires the `viewer` role.',
  submitter: 'Requires the `submitter` role.',
  owner:
    'Requires the `submitter` role for your own resources, and `admin` for those of other users.',
  admin: 'Requires the `admin` role.',
  'admin or self': 'Requires the `admin` role, except for your own account.',
  'admin or node': 'Requires the `admin` role or a node certificate.',
  'submitter or node': 'Requires the `submitter` role or a node certificate.',
  'viewer or node': 'Requires the `viewer` role or a node certificate.',
  authenticated: 'Requires any valid credential, including a node certificate.',
  node: 'Requires a node certificate.',
  local: 'Requires the local socket of the node.',
  public: 'Public: no authentication required.',
} as const;

export type RoleRequirement = keyof typeof roleRequirements;

/** A schema that is listed under `components` in the OpenAPI document. */
type NamedSchema = TSchema & { readonly $id: string };

const all: NamedSchema[] = [];
/** The named schemas of all loaded modules. */
export const namedSchemas: readonly NamedSchema[] = all;

export function named<Schema extends TSchema>(id: string, schema: Schema): Schema & NamedSchema {
  const identified = { ...schema, $id: id };
  all.push(identified);
  return identified;
}

/** Registers a named object schema with these fields. */
export function namedObject<const Properties extends Fields>(id: string, fields: Properties) {
  return named(id, Type.Object(fields));
}

/** Returns a `$ref` to a named schema, with the same static type. */
export function refTo<Schema extends NamedSchema>(schema: Schema) {
  return Type.Unsafe<Static<Schema>>({ $ref: `${schema.$id}#`, [target]: schema });
}

/** Schema options that reject unknown properties. */
export const closed = { additionalProperties: false } as const;

export const Id = Type.String({ minLength: 1, maxLength: 128 });

/**
 * Returns a helper that declares audited actions on one resource, such as `POST
 * /services/:id/stop`. The last path segment names the action.
 */
export function actionEndpointsFor<Out extends TSchema>(resource: string, output: Out) {
  return <const Path extends `POST /${string}/:id/${string}`>(route: Path, summary: string) =>
    endpoint({
      route,
      summary,
      role: 'owner',
      input: { id: Id },
      output,
      audit: ({ id }) => ({
        action: `${resource}.${route.slice(route.lastIndexOf('/') + 1)}`,
        subject: id,
      }),
    });
}
