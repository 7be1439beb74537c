/** The definition of an MCP tool, the arguments that tools share, and the formatting of results. */

import type { Api } from '../../../client/api.ts';
import type { MusterClient } from '../../../client/muster-client.ts';
import type { FileOperations } from '../../../core/tasks/controller/files.ts';
import type { LogOperations } from '../../../core/tasks/controller/logs/logs.ts';
import type { TaskRetries } from '../../../core/tasks/controller/task-retries.ts';
import type { TaskSubmissions } from '../../../core/tasks/controller/task-submissions.ts';
import { specWithoutSecrets } from '../../../core/tasks/controller/task-views.ts';
import type { TerminalOperations } from '../../../core/terminals/controller.ts';
import type { MusterError } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { printable } from '../../../lib/printable.ts';
import { type Static, type TSchema, Type } from '../../../lib/schema.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { closed } from '../../../platform/http/api/endpoint.ts';
import type { CallEndpoint } from '../../../platform/http/api/handlers.ts';
import { mcpLimits } from '../limits.ts';

export const NoToolArguments = Type.Object({}, closed);

export const taskField = Type.String({
  minLength: 1,
  maxLength: 128,
  description: 'Task ID, or a prefix of at least 6 characters',
});

const pageSizeDefault = 50;

/** Arguments of the tools that return a paginated list. */
export const pageFields = {
  page: Type.Optional(Type.Integer({ minimum: 1, maximum: 100_000, description: 'starts at 1' })),
  page_size: Type.Optional(
    Type.Integer({ minimum: 1, maximum: 100, description: `default ${pageSizeDefault}` }),
  ),
};

/** Applies the tools' default page size, which is smaller than that of the REST API. */
export function withPageSize<Query extends { readonly page_size?: number }>(query: Query) {
  return { page_size: pageSizeDefault, ...query };
}

/** Longest wait that a tool call may request. MCP clients time out a call after one minute. */
const waitSecondsMax = 50;
export const waitSecondsDefault = 20;

export const waitField = Type.Optional(
  Type.Integer({
    minimum: 0,
    maximum: waitSecondsMax,
    description: `Seconds to wait for the work to finish; default ${waitSecondsDefault}`,
  }),
);

/** The dependencies of a tool for one request. */
export interface ToolContext {
  readonly operations: {
    readonly taskSubmissions: Pick<TaskSubmissions, 'submit'>;
    readonly taskRetries: Pick<TaskRetries, 'retry'>;
    readonly logs: LogOperations;
    readonly files: FileOperations;
    readonly terminals: TerminalOperations;
  };
  readonly caller: AuthenticatedCaller;
  /** Offers only the tools of a viewer, which still read with the caller's role. */
  readonly isReadOnly: boolean;
  /** Calls an API endpoint with the caller's permissions. */
  readonly callEndpoint: CallEndpoint<Api>;
  /** Returns a client with the caller's permissions, whose requests are validated. */
  connect(this: void): Promise<MusterClient>;
  readonly log: Log;
  /** Aborts when the client disconnects. */
  readonly signal: AbortSignal;
}

/** An operation on the cluster that is exposed as an MCP tool. */
export interface Tool {
  readonly name: string;
  readonly title: string;
  /** Shown to the assistant: what the tool does, when to use it and what the arguments mean. */
  readonly description: string;
  /** The required role. The tool is hidden from callers without it. */
  readonly role: 'viewer' | 'submitter';
  /**
   * The OpenAPI tag of the equivalent REST routes. It determines the scope that an API key needs.
   * Absent if the tool uses only `connect`, where each request is checked.
   */
  readonly tag?: string;
  readonly effect: 'reads' | 'adds' | 'destroys';
  readonly input: TSchema;
  /** Returns the text blocks of the result, sanitised and truncated. Rejects with MusterError. */
  run(context: ToolContext, args: unknown): Promise<readonly string[]>;
}

/** A tool definition whose argument type is derived from its schema. */
type ToolDefinition<Input extends TSchema> = Omit<Tool, 'run' | 'input'> & {
  readonly input: Input;
  run(context: ToolContext, args: Static<Input>): Promise<readonly string[]>;
};

/** Defines a read-only tool. */
export function readOnlyTool<Input extends TSchema>(
  definition: Omit<ToolDefinition<Input>, 'role' | 'effect'>,
): Tool {
  return tool<Input>({ ...definition, role: 'viewer', effect: 'reads' });
}

export function tool<Input extends TSchema>(definition: ToolDefinition<Input>): Tool {
  return {
    ...definition,
    // The MCP server has already validated the arguments against the schema.
    run: (context, args) => definition.run(context, args as Static<Input>),
  };
}

/**
 * Serialises data as JSON and omits null fields. Names, causes and commands are untrusted, so
 * control characters and bidirectional overrides are escaped. Every response passes through here, so this
 * is also where the values of variables and the hashes of files are hidden.
 */
export function json(data: unknown): string {
  return truncate(
    JSON.stringify(data, (key, value: unknown) => {
      if (value === null) return undefined;
      if (isSpec(key, value)) return specWithoutSecrets(value);
      return typeof value === 'string' ? printable(value) : value;
    }),
  );
}

/** Some endpoints return a spec as their whole response. In a JSON Schema, `command` is not an array. */
function isSpec(key: string, value: unknown): value is Parameters<typeof specWithoutSecrets>[0] {
  if (typeof value !== 'object' || value === null) return false;
  return key === 'spec' || ('command' in value && Array.isArray(value.command));
}

/** Escapes unprintable characters, except newlines and tabs, and truncates the text. */
export function lines(text: string): string {
  const shown = text.split('\n').map((line) => line.split('\t').map(printable).join('\t'));
  return truncate(shown.join('\n'));
}

/** Formats an error as one line. */
export function errorLine({ code, message, details, suggestion }: MusterError): string {
  const parts = [`${code}: ${message}`, details, suggestion].filter((part) => part !== undefined);
  return truncate(printable(parts.join('. ')));
}

function truncate(text: string): string {
  const { length } = text;
  if (length <= mcpLimits.mcpTextLengthMax) return text;
  const shown = text.slice(0, mcpLimits.mcpTextLengthMax);
  return `${shown}\n[cut off: ${mcpLimits.mcpTextLengthMax} of ${length} characters; request less data]`;
}
