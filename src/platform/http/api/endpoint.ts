import { limits } from '../../../lib/limits.ts';
import { type Static, type TSchema, Type, target, type Wire } from '../../../lib/schema.ts';

type Fields = Readonly<Record<string, TSchema>>;
// oxlint-disable-next-line typescript/no-generated-empty-object-type -- there are verbs that take nothing
type Nothing = Record<never, TSchema>;
type FieldsOf<In extends Fields> = Wire<ReturnType<typeof Type.Object<In>>>;
type Address = `${'GET' | 'POST' | 'DELETE'} /${string}`;

/** What the audit log says of a change. */
export interface AuditLine {
  /** E.g. `key.create`. */
  readonly action: string;
  /** What it is done to. */
  readonly subject: string;
  readonly details?: string;
}

/** What is written down of a verb. */
export interface EndpointDeclaration<
  At extends string = string,
  In extends Fields = Fields,
  Out extends TSchema = TSchema,
> {
  /**
   * Method and path below `/api/v1`. Names in the path are fields of `takes`; the others travel in the query
   * (GET and DELETE) or in the body (POST).
   */
  readonly route: At;
  readonly summary: string;
  /** What else to know before calling it. */
  readonly description?: string;
  readonly role: RoleRequirement;
  readonly input: In;
  /** Of a list that comes in pages: one item. */
  readonly output: Out;
  readonly isPaged?: boolean;
  /** It makes something new: 201 instead of 200. */
  readonly creates?: boolean;
  /** Absent: it changes nothing. */
  audit?(input: FieldsOf<In>): AuditLine;
}

/**
 * One verb of the product: its route, the documentation, the check of role and key, the line of the audit log
 * and the types of every client are made of it.
 */
export interface ApiEndpoint<
  At extends string = string,
  In extends Fields = Fields,
  Out extends TSchema = TSchema,
> extends EndpointDeclaration<At, In, Out> {
  /** Part of the API: tag of the documentation, and what keys can be limited to. */
  readonly part: string;
}

/** The verbs of a noun, by the names under which the controller implements them. */
export type ApiEndpoints = Readonly<Record<string, ApiEndpoint>>;

/** @param it without `takes`, where it takes nothing */
export function endpoint<
  const At extends Address,
  Out extends TSchema,
  In extends Fields = Nothing,
>(
  it: Omit<EndpointDeclaration<At, In, Out>, 'isPaged' | 'input'> & { readonly input?: In },
): EndpointDeclaration<At, In, Out> {
  // Who leaves it out takes `Nothing`.
  return { input: {} as In, ...it };
}

/** The verbs of a noun, all of one part of the API. */
export function defineEndpoints<All extends Readonly<Record<string, EndpointDeclaration>>>(
  part: string,
  all: All,
) {
  const entries = Object.entries(all).map(([name, it]) => [name, { part, ...it }]);
  // Under the same names, each with the part.
  return Object.fromEntries(entries) as {
    readonly [Name in keyof All]: All[Name] & Pick<ApiEndpoint, 'part'>;
  };
}

const pageFields = {
  page: Type.Optional(Type.Integer({ minimum: 1, maximum: 1_000_000, default: 1 })),
  page_size: Type.Optional(
    Type.Integer({ minimum: 1, maximum: limits.pageSizeMax, default: limits.pageSizeMax }),
  ),
};

/** A verb that gives a long list in pages. */
export function listEndpoint<
  const At extends Address,
  Out extends TSchema,
  In extends Fields = Nothing,
>(
  it: Omit<EndpointDeclaration<At, In, Out>, 'isPaged' | 'audit' | 'creates' | 'input'> & {
    readonly input?: In;
  },
) {
  const { input } = endpoint(it);
  return { ...it, input: { ...input, ...pageFields }, isPaged: true as const };
}

/** Some items of a list, and how many there are in all. */
export interface Page<Item> {
  readonly items: readonly Item[];
  readonly total: number;
}

export type Input<It extends ApiEndpoint> = FieldsOf<It['input']>;
export type Output<It extends ApiEndpoint> = It extends { readonly isPaged: true }
  ? Page<Wire<It['output']>>
  : Wire<It['output']>;

/** What is written for a noun: its operations, and nothing of HTTP, roles or the audit log. */
export type Operations<All extends ApiEndpoints, Call> = {
  readonly [Name in keyof All]: (
    input: Input<All[Name]>,
    call: Call,
  ) => Promise<Output<All[Name]>> | Output<All[Name]>;
};

/** Where a page stands in its list. */
export function sliceOf(wanted: { readonly page?: number; readonly page_size?: number }) {
  const { page = 1, page_size: limit = limits.pageSizeMax } = wanted;
  return { offset: (page - 1) * limit, limit };
}

/** The page that is wanted of a list that is all there. */
export function pageOf<Item>(
  all: readonly Item[],
  wanted: { readonly page?: number; readonly page_size?: number },
): Page<Item> {
  const { offset, limit } = sliceOf(wanted);
  return { items: all.slice(offset, offset + limit), total: all.length };
}

/** Who may call a verb, or a route that is written by hand. */
export const roleRequirements = {
  viewer: 'Needs the role `viewer`.',
  submitter: 'Needs the role `submitter`.',
  'submitter of it':
    'Needs the role `submitter` for one’s own tasks, `operator` for those of others.',
  operator: 'Needs the role `operator`.',
  admin: 'Needs the role `admin`.',
  'admin or oneself': 'Needs the role `admin`, or is about the caller’s own account.',
  'operator or node': 'Needs the role `operator`, or the certificate of a node.',
  'submitter or node': 'Needs the role `submitter`, or the certificate of a node.',
  'anybody known': 'Needs any sign-in, or the certificate of a node.',
  node: 'For nodes only, by their certificate.',
  local: 'Only over the local socket of the node.',
  nobody: 'Open: no sign-in.',
} as const;

export type RoleRequirement = keyof typeof roleRequirements;

/** A schema with a name of its own in the OpenAPI document. */
type NamedSchema = TSchema & { readonly $id: string };

const all: NamedSchema[] = [];
/** Those of every module that is loaded. */
export const namedSchemas: readonly NamedSchema[] = all;

export function named<Schema extends TSchema>(id: string, schema: Schema): Schema & NamedSchema {
  const made = { ...schema, $id: id };
  all.push(made);
  return made;
}

/** The same for an object with these fields. */
export function namedObject<const Own extends Fields>(id: string, fields: Own) {
  return named(id, Type.Object(fields));
}

/** Stands for a named schema wherever it is used. */
export function refTo<Schema extends NamedSchema>(schema: Schema) {
  return Type.Unsafe<Static<Schema>>({ $ref: `${schema.$id}#`, [target]: schema });
}

/** Nothing but what is named. */
export const closed = { additionalProperties: false } as const;

export const Id = Type.String({ minLength: 1, maxLength: 128 });

/** What is done to one thing, which the last word of its address says: `POST /services/:id/stop`. */
export function changesOf<Out extends TSchema>(resource: string, gives: Out) {
  return <const At extends `POST /${string}/:id/${string}`>(at: At, does: string) =>
    endpoint({
      route: at,
      summary: does,
      role: 'submitter of it',
      input: { id: Id },
      output: gives,
      audit: ({ id }) => ({
        action: `${resource}.${at.slice(at.lastIndexOf('/') + 1)}`,
        subject: id,
      }),
    });
}
