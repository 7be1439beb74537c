/** The registry of endpoint handlers, and the role checks that run before them. */

import type { ApiRole } from '../../../domain/roles.ts';
import {
  type AuthenticatedCaller,
  type Caller,
  requireLocal,
  requireNode,
  requireRole,
  requireSignedIn,
} from './caller.ts';
import type { ApiEndpoint, ApiEndpoints, Operations, RoleRequirement } from './endpoint.ts';

/** The caller and lifetime of a request. */
export interface EndpointContext {
  readonly caller: Caller;
  /** Aborts when the client disconnects or the node shuts down. Used by long-running handlers. */
  abortSignal(): AbortSignal;
}

/** Returns a request context that never aborts, for handlers that return immediately. */
export function contextForCaller(caller: Caller): EndpointContext {
  return { caller, abortSignal: () => new AbortController().signal };
}

/**
 * Wraps a handler with the authorisation and audit logging that its endpoint declares. `Call` is
 * the context that handlers receive in addition to their input.
 */
export type EndpointMiddleware<Call> = <Result>(
  endpoint: ApiEndpoint,
  input: object,
  context: EndpointContext,
  work: (call: Call) => Promise<Result>,
) => Promise<Result>;

/** The input and output types of a registry of endpoints, by route. */
type EndpointTypes = Readonly<Record<string, { readonly input: object; readonly output: unknown }>>;

/** Calls an endpoint in this process. The input must be valid. */
export type CallEndpoint<Api extends EndpointTypes> = <Route extends keyof Api & string>(
  route: Route,
  input: Api[Route]['input'],
) => Promise<Api[Route]['output']>;

type Operation<Call> = (input: object, call: Call) => unknown;

/** The endpoints that this node handles, independent of the transport. */
export class EndpointHandlers<Call> {
  readonly #middleware: EndpointMiddleware<Call>;
  readonly #handlers = new Map<string, readonly [ApiEndpoint, Operation<Call>]>();

  constructor(middleware: EndpointMiddleware<Call>) {
    this.#middleware = middleware;
  }

  add<All extends ApiEndpoints>(endpoints: All, operations: Operations<All, Call>): this {
    for (const [name, endpoint] of Object.entries(endpoints)) {
      // `Operations` pairs each name with the handler for that endpoint.
      this.#handlers.set(endpoint.route, [endpoint, operations[name] as Operation<Call>]);
    }
    return this;
  }

  endpoints(): readonly ApiEndpoint[] {
    return [...this.#handlers.values()].map(([endpoint]) => endpoint);
  }

  /** Returns `invoke` for one request, with the types of a registry. */
  callerFor<Api extends EndpointTypes>(context: EndpointContext): CallEndpoint<Api> {
    return (route, input) => this.invoke(route, input, context);
  }

  /** @param input Must already have been validated against the endpoint's schema. */
  async invoke(route: string, input: object, context: EndpointContext): Promise<unknown> {
    const [endpoint, operation] = this.#handlers.get(route) ?? [];
    if (endpoint === undefined || operation === undefined)
      throw new Error(`no handler is registered for ${route}`);
    return await this.#middleware(
      endpoint,
      input,
      context,
      async (call) => await operation(input, call),
    );
  }
}

/** The context that a handler receives in addition to its input. */
interface AuthenticatedContext extends EndpointContext {
  readonly caller: AuthenticatedCaller;
}

/** Middleware for nodes without an audit log. It checks only the role. */
export const roleCheckMiddleware: EndpointMiddleware<AuthenticatedContext> = async (
  endpoint,
  input,
  context,
  work,
) => {
  const { caller, abortSignal } = context;
  const role = roleFor(endpoint.role, input, caller);
  requireSignedIn(caller);
  if (role !== null) requireRole(caller, role);
  return await work({ caller, abortSignal });
};

/**
 * Enforces the access requirement of a route that is not a declared endpoint. The handler checks
 * resource ownership. Throws UNAUTHENTICATED or PERMISSION_DENIED.
 */
export function requireAccess(caller: Caller, requirement: RoleRequirement): void {
  if (requirement === 'public') return;
  requireSignedIn(caller);
  if (requirement === 'node') return void requireNode(caller);
  const [role = '', other] = requirement.split(' or ');
  if (other === 'node' && caller.principal.kind === 'node') return;
  // The part before ' or ' is itself a requirement.
  const minimumRole = roleFor(role as RoleRequirement, {}, caller);
  if (minimumRole !== null) requireRole(caller, minimumRole);
}

/** Returns the minimum role for a requirement, or null if any authenticated caller is allowed. */
export function roleFor(
  requirement: RoleRequirement,
  input: object,
  caller: Caller,
): ApiRole | null {
  switch (requirement) {
    case 'guest':
    case 'viewer':
    case 'submitter':
    case 'admin':
      return requirement;
    case 'owner':
      // The handler checks ownership.
      return 'submitter';
    case 'admin or self':
      return 'name' in input && caller.principal?.actor === `user:${String(input.name)}`
        ? 'guest'
        : 'admin';
    case 'local':
      requireLocal(caller);
      return 'admin';
    case 'authenticated':
      return null;
    default:
      throw new Error(`unsupported role requirement for an endpoint: "${requirement}"`);
  }
}
