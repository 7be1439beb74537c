import { finished } from 'node:stream/promises';
import {
  type CallToolResult,
  fromJsonSchema,
  type InitializeResult,
  type JsonSchemaType,
  type ListResourcesResult,
  type ListResourceTemplatesResult,
  type ListToolsResult,
  McpServer,
  type ReadResourceResult,
  ResourceTemplate,
} from '@modelcontextprotocol/server';
import { serveStdio } from '@modelcontextprotocol/server/stdio';
import type { Cli } from '../cli/cli.ts';
import { errorLines } from '../cli/usage-error.ts';
import { toMusterError } from '../lib/errors.ts';

interface McpOptions {
  readonly readOnly?: boolean;
}

/** Serves an assistant on stdin and stdout, until stdin ends. */
export async function serveMcp(
  cli: Cli,
  _: readonly string[],
  { readOnly = false }: McpOptions,
): Promise<void> {
  const client = await cli.client();
  const role = readOnly ? 'viewer' : 'operator';
  const ask: Ask = (method, params, signal) =>
    client.mcp.request(method, params, { role, ...(signal !== undefined && { signal }) });
  // Whoever starts it sees at once when there is no node, or the key is not good.
  const offer = await readOffer(ask);
  const server = serveStdio(() => createRelay(offer, ask));
  await finished(process.stdin, { writable: false }).catch(() => undefined);
  await server.close();
}

/** Sends one request to the node; resolves with its result. */
export type Ask = (method: string, params: object, signal?: AbortSignal) => Promise<unknown>;

/** What the node has for this caller. */
export interface Offer {
  readonly about: InitializeResult;
  readonly tools: ListToolsResult['tools'];
  readonly resources: ListResourcesResult['resources'];
  readonly templates: ListResourceTemplatesResult['resourceTemplates'];
}

const protocolVersion = '2025-06-18';

/** Asks the node what it has. Rejects as `ask` does. */
export async function readOffer(ask: Ask): Promise<Offer> {
  const hello = {
    protocolVersion,
    capabilities: {},
    clientInfo: { name: 'muster mcp', version: '1' },
  };
  // The node answers by the same protocol, with the same library.
  const about = (await ask('initialize', hello)) as InitializeResult;
  const { tools } = (await ask('tools/list', {})) as ListToolsResult; // Likewise.
  const { resources } = (await ask('resources/list', {})) as ListResourcesResult; // Likewise.
  const listed = await ask('resources/templates/list', {});
  const { resourceTemplates } = listed as ListResourceTemplatesResult; // Likewise.
  return { about, tools, resources, templates: resourceTemplates };
}

/** A server that offers the same, and passes every call on. */
export function createRelay({ about, tools, resources, templates }: Offer, ask: Ask): McpServer {
  const { serverInfo, instructions } = about;
  const server = new McpServer(serverInfo, instructions === undefined ? {} : { instructions });
  for (const { name, title = name, description = '', annotations = {}, ...tool } of tools) {
    const inputSchema = fromJsonSchema(tool.inputSchema as JsonSchemaType); // It came as JSON.
    const config = { title, description, annotations, inputSchema };
    server.registerTool(name, config, async (args, { mcpReq }): Promise<CallToolResult> => {
      try {
        const result = await ask('tools/call', { name, arguments: args }, mcpReq.signal);
        return result as CallToolResult; // What this method answers.
      } catch (error) {
        const text = errorLines(toMusterError(error), (_style, plain) => plain);
        return { content: [{ type: 'text', text }], isError: true };
      }
    });
  }
  const read = async ({ href }: URL) =>
    (await ask('resources/read', { uri: href })) as ReadResourceResult; // What this method answers.
  for (const { name, uri, ...shown } of resources) {
    server.registerResource(name, uri, shown, read);
  }
  for (const { name, uriTemplate, ...shown } of templates) {
    server.registerResource(
      name,
      new ResourceTemplate(uriTemplate, { list: undefined }),
      shown,
      read,
    );
  }
  return server;
}
