import assert from 'node:assert/strict';
import type { TestClient } from './client.ts';

/** A route as the OpenAPI document tells people of it. */
export interface DocumentedRoute {
  /** In capitals. */
  readonly method: string;
  /** With `{name}` for what stands for something. */
  readonly path: string;
  /** Begins with who may call it. */
  readonly description: string;
}

interface ApiDocument {
  readonly paths: Readonly<
    Record<string, Readonly<Record<string, { readonly description?: string }>>>
  >;
}

/** Every route that the document names. */
export async function documentedRoutes(
  client: TestClient,
  key: string,
): Promise<readonly DocumentedRoute[]> {
  const { json, status, text } = await client.call('GET', '/api/v1/openapi.json', { key });
  assert.equal(status, 200, text);
  // `openapi.test.ts` checks that it is one.
  const { paths } = json as unknown as ApiDocument;
  return Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, { description = '' }]) => ({
      method: method.toUpperCase(),
      path,
      description,
    })),
  );
}
