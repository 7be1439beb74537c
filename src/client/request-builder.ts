/** Builds an HTTP request from an API route and its input. */

import { MusterError } from '../lib/errors.ts';
import type { InputOf, Route } from './api.ts';

/** Allows optional properties to be set explicitly to undefined. */
export type AllowUndefined<Input> = {
  readonly [Name in keyof Input]: Partial<Pick<Input, Name>> extends Pick<Input, Name>
    ? Input[Name] | undefined
    : Input[Name];
};
/** The input argument of an endpoint. It can be omitted if all of its properties are optional. */
export type Arguments<R extends Route> =
  Partial<InputOf<R>> extends InputOf<R>
    ? [input?: AllowUndefined<InputOf<R>>]
    : [input: AllowUndefined<InputOf<R>>];

/**
 * An HTTP request. Input fields fill the path parameters; the rest go in the query or JSON body.
 */
export interface BuiltApiRequest {
  readonly method: 'GET' | 'POST' | 'DELETE';
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly json?: object;
  /** Whether a second, identical POST has no further effect. */
  readonly isIdempotent?: boolean;
}

const idempotentRoutes: ReadonlySet<Route> = new Set([
  'POST /arrays/:id/items',
  'POST /arrays/room',
  'POST /slurm/jobs',
  'POST /slurm/jobs/:id/cancel',
  'POST /secrets',
  'POST /services',
  'POST /projects/plan',
  'POST /schedules/plan',
  'POST /services/plan',
  'POST /services/:id/plan',
  'POST /services/:id/scale',
  'POST /services/:id/update',
] as const);

export function buildApiRequest(route: Route, input: object = {}): BuiltApiRequest {
  const [method, pattern = ''] = route.split(' ');
  const remaining = new Map(Object.entries(input).filter(([, value]) => value !== undefined));
  const path = pattern.replace(/:(\w+)/g, (_, name: string) => {
    if (!remaining.has(name))
      throw new MusterError('INVALID_ARGUMENT', `${route} requires the parameter ${name}`);
    const value = textOf(remaining.get(name));
    remaining.delete(name);
    // URL parsers remove dot segments, even encoded ones, so the request would reach another endpoint.
    if (value === '.' || value === '..') {
      throw new MusterError('INVALID_ARGUMENT', `"${value}" is not a valid name or ID`, {
        suggestion: 'pass the name or ID of an item, not a directory',
      });
    }
    return encodeURIComponent(value);
  });
  const fullPath = `/api/v1${path}`;
  if (method === 'POST') {
    const json = Object.fromEntries(remaining);
    return { method, path: fullPath, json, isIdempotent: idempotentRoutes.has(route) };
  }
  const query = Object.fromEntries([...remaining].map(([name, value]) => [name, textOf(value)]));
  return { method: method === 'DELETE' ? method : 'GET', path: fullPath, query };
}

/** Formats a string, number or boolean for a URL. */
function textOf(value: unknown): string {
  return typeof value === 'string' ? value : JSON.stringify(value);
}
