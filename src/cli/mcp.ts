/** Handler for `muster mcp`: an MCP server on stdio that relays requests to a node. */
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
import { toMusterError } from '../lib/errors.ts';
import type { Cli } from './cli.ts';
import { errorLines } from './usage-error.ts';

interface McpOptions {
  readonly readOnly?: boolean;
  readonly write?: boolean;
}

/** Serves MCP on stdin and stdout until stdin is closed. */
export async function serveMcp(
  cli: Cli,
  _: readonly string[],
  { readOnly, write }: McpOptions,
): Promise<void> {
  const client = await cli.client();
  const requested = write ? 'write' : undefined;
  const access = readOnly ? 'read' : requested;
  const send: McpRequester = (method, params, signal) =>
    client.mcp.request(method, params, { access, ...(signal !== undefined && { signal }) });
  // Query the node before serving, so that a missing node or invalid key fails immediately.
  const offer = await readMcpCatalog(send);
  const server = serveStdio(() => createRelay(offer, send));
  await finished(process.stdin, { writable: false }).catch(() => undefined);
  await server.close();
}

/** Sends one MCP request to the node and resolves with its result. */
export type McpRequester = (
  method: string,
  params: object,
  signal?: AbortSignal,
) => Promise<unknown>;

/** The server information, tools and resources that the node offers to this caller. */
export interface McpCatalog {
  readonly initializeResult: InitializeResult;
  readonly tools: ListToolsResult['tools'];
  readonly resources: ListResourcesResult['resources'];
  readonly templates: ListResourceTemplatesResult['resourceTemplates'];
}

const protocolVersion = '2025-06-18';

/** Fetches the node's tools and resources. Rejects if a request fails. */
export async function readMcpCatalog(send: McpRequester): Promise<McpCatalog> {
  const hello = {
    protocolVersion,
    capabilities: {},
    clientInfo: { name: 'muster mcp', version: '1' },
  };
  // The node uses the same MCP library, so its results have these types.
  const about = (await send('initialize', hello)) as InitializeResult;
  const { tools } = (await send('tools/list', {})) as ListToolsResult; // Defined by MCP.
  const { resources } = (await send('resources/list', {})) as ListResourcesResult; // Defined by MCP.
  const listed = await send('resources/templates/list', {});
  const { resourceTemplates } = listed as ListResourceTemplatesResult; // Defined by MCP.
  return { initializeResult: about, tools, resources, templates: resourceTemplates };
}

/** Creates a server that exposes the node's tools and resources and forwards every call. */
export function createRelay(
  { initializeResult: about, tools, resources, templates }: McpCatalog,
  send: McpRequester,
): McpServer {
  const { serverInfo, instructions } = about;
  const server = new McpServer(serverInfo, instructions === undefined ? {} : { instructions });
  for (const { name, title = name, description = '', annotations = {}, ...tool } of tools) {
    const inputSchema = fromJsonSchema(tool.inputSchema as JsonSchemaType); // Received as JSON Schema.
    const config = { title, description, annotations, inputSchema };
    server.registerTool(name, config, async (args, { mcpReq }): Promise<CallToolResult> => {
      try {
        const result = await send('tools/call', { name, arguments: args }, mcpReq.signal);
        return result as CallToolResult; // The result type of `tools/call`.
      } catch (error) {
        const text = errorLines(toMusterError(error), (_style, plain) => plain);
        return { content: [{ type: 'text', text }], isError: true };
      }
    });
  }
  const read = async ({ href }: URL) =>
    (await send('resources/read', { uri: href })) as ReadResourceResult; // The method's result type.
  for (const { name, uri, ...metadata } of resources) {
    server.registerResource(name, uri, metadata, read);
  }
  for (const { name, uriTemplate, ...metadata } of templates) {
    server.registerResource(
      name,
      new ResourceTemplate(uriTemplate, { list: undefined }),
      metadata,
      read,
    );
  }
  return server;
}
