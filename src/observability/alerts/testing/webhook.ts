/** A webhook receiver for tests. */
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import type { TestContext } from 'node:test';
import type { AlertMessage } from '../model/alert.ts';

export interface ReceivedPost {
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
  readonly message: AlertMessage;
}

export interface TestWebhook {
  readonly url: string;
  readonly posts: readonly ReceivedPost[];
  /** Resolves when at least `count` requests have arrived. */
  waitForPosts(count: number): Promise<void>;
  /** Sets the status and headers of subsequent responses. */
  respondWith(status: number, headers?: Record<string, string>): void;
}

/** Starts an HTTP server on loopback that records the messages posted to it. */
export async function testWebhook(t: TestContext): Promise<TestWebhook> {
  const posts: ReceivedPost[] = [];
  const waiting: { count: number; resolve(): void }[] = [];
  let status = 204;
  let extra: Record<string, string> = {};
  const server = createServer((request, response) => {
    let body = '';
    request.setEncoding('utf8').on('data', (text: string) => (body += text));
    request.on('end', () => {
      posts.push({
        headers: request.headers,
        body,
        get message() {
          // Only the tests of the webhook channel read this.
          return JSON.parse(body) as AlertMessage;
        },
      });
      response
        .writeHead(status, extra)
        .end(status >= 400 ? `cannot POST ${request.url}` : undefined);
      for (const { count, resolve } of waiting) if (posts.length >= count) resolve();
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  const address = server.address();
  const port = typeof address === 'object' && address !== null ? address.port : 0;
  return {
    url: `http://127.0.0.1:${port}/hook?token=t0p`,
    posts,
    waitForPosts: (count) =>
      new Promise((resolve) => {
        if (posts.length >= count) resolve();
        else waiting.push({ count, resolve });
      }),
    respondWith: (next, headers = {}) => {
      status = next;
      extra = headers;
    },
  };
}
