/** Lists the routes in the OpenAPI document, for tests. */
import assert from 'node:assert/strict';
import type { TestClient } from './client.ts';

/** A route as the OpenAPI document describes it. */
export interface DocumentedRoute {
  /** In upper case. */
  readonly method: string;
  /** With `{name}` placeholders for path parameters. */
  readonly path: string;
  /** Starts with the required role. */
  readonly description: string;
}

interface ApiDocument {
  readonly paths: Readonly<
    Record<string, Readonly<Record<string, { readonly description?: string }>>>
  >;
}

/** Returns every route in the OpenAPI document. */
export async function documentedRoutes(
  client: TestClient,
  key: string,
): Promise<readonly DocumentedRoute[]> {
  const { json, status, text } = await client.call('GET', '/api/v1/openapi.json', { key });
  assert.equal(status, 200, text);
  // `openapi.integration.test.ts` verifies this shape.
  const { paths } = json as unknown as ApiDocument;
  return Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, { description = '' }]) => ({
      method: method.toUpperCase(),
      path,
      description,
    })),
  );
}
