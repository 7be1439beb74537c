/** A fake node for client tests: a scripted HTTP server on a Unix socket. */
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** A request that the fake node received. */
export interface SeenRequest {
  readonly method: string;
  readonly url: URL;
  readonly headers: IncomingMessage['headers'];
  readonly body: Buffer;
}

export type Respond = (seen: SeenRequest, response: ServerResponse) => void | Promise<void>;

/** A fake node that records requests and responds as the test specifies. */
export interface TestNode {
  readonly home: string;
  readonly socketPath: string;
  readonly seen: readonly SeenRequest[];
  /** Destroys every open connection. */
  dropConnections(): void;
  close(): Promise<void>;
}

export function sendData(response: ServerResponse, data: unknown, pagination?: unknown): void {
  const envelope = { status: 'success', timestamp: '', data, request_id: 'r1', pagination };
  response.setHeader('content-type', 'application/json');
  response.end(JSON.stringify(envelope));
}

export function sendError(response: ServerResponse, httpStatus: number, errorCode: string): void {
  response.statusCode = httpStatus;
  response.setHeader('content-type', 'application/json');
  response.end(
    JSON.stringify({
      status: 'error',
      timestamp: '',
      error_code: errorCode,
      message: 'it was refused',
      details: 'the particulars',
      suggestion: 'what to do',
      request_id: 'r1',
    }),
  );
}

export function sendEvent(response: ServerResponse, event: string, data: unknown): void {
  if (!response.headersSent) response.setHeader('content-type', 'text/event-stream');
  response.write(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`);
}

/** Returns undefined if the client disconnects before the body is complete. */
async function readBody(request: IncomingMessage): Promise<Buffer | undefined> {
  const chunks: Buffer[] = [];
  try {
    // A request without an encoding yields buffers.
    for await (const chunk of request) chunks.push(chunk as Buffer);
  } catch {
    return undefined;
  }
  return Buffer.concat(chunks);
}

/**
 * Starts a fake node in a temporary data directory. For `unread` paths, it responds without reading
 * the body.
 */
export async function startTestNode(
  respond: Respond,
  unread: (path: string) => boolean = () => false,
): Promise<TestNode> {
  const home = await mkdtemp(join(tmpdir(), 'cli-node-'));
  const socketPath = join(home, 'muster.sock');
  const seen: SeenRequest[] = [];
  const sockets = new Set<Socket>();
  const server = createServer(async (request, response) => {
    const url = new URL(request.url ?? '/', 'http://localhost');
    const { method = '', headers } = request;
    const body = unread(url.pathname) ? Buffer.alloc(0) : await readBody(request);
    if (body === undefined) return;
    const one = { method, url, headers, body };
    seen.push(one);
    await respond(one, response);
  });
  server.on('connection', (socket) => {
    sockets.add(socket);
    socket.on('close', () => sockets.delete(socket));
  });
  const cut = (): void => {
    for (const socket of sockets) socket.destroy();
  };
  await new Promise<void>((resolve) => server.listen(socketPath, resolve));
  return {
    home,
    socketPath,
    seen,
    dropConnections: cut,
    async close() {
      cut();
      await new Promise((resolve) => server.close(resolve));
      await rm(home, { recursive: true, force: true });
    },
  };
}
