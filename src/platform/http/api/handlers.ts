import type { ApiRole } from '../../../accounts/model/roles.ts';
import type { InputOf, OutputOf, Route } from '../../../api.ts';
import {
  type Caller,
  type KnownCaller,
  requireLocal,
  requireNode,
  requireRole,
  requireSignedIn,
  userOf,
} from './caller.ts';
import type { ApiEndpoint, ApiEndpoints, Operations, RoleRequirement } from './endpoint.ts';

/** Who asks, and for how long. */
export interface Asked {
  readonly caller: Caller;
  /** Aborts when the caller is gone, or this node ends. For what takes its time. */
  life(): AbortSignal;
}

/** For what is answered at once. */
export function askedBy(caller: Caller): Asked {
  return { caller, life: () => new AbortController().signal };
}

/**
 * Does what a verb says of who may and of what is written down, around the work itself. `Call` is what the
 * operations are told besides their input.
 */
export type EndpointMiddleware<Call> = <Result>(
  it: ApiEndpoint,
  input: object,
  asked: Asked,
  work: (call: Call) => Promise<Result>,
) => Promise<Result>;

type Operation<Call> = (input: object, call: Call) => unknown;

/** The verbs that are answered here, for every door alike. */
export class EndpointHandlers<Call> {
  readonly #conduct: EndpointMiddleware<Call>;
  readonly #known = new Map<string, readonly [ApiEndpoint, Operation<Call>]>();

  constructor(conduct: EndpointMiddleware<Call>) {
    this.#conduct = conduct;
  }

  add<All extends ApiEndpoints>(endpoints: All, operations: Operations<All, Call>): this {
    for (const [name, it] of Object.entries(endpoints)) {
      // Each name has the operation of its own verb.
      this.#known.set(it.route, [it, operations[name] as Operation<Call>]);
    }
    return this;
  }

  endpoints(): readonly ApiEndpoint[] {
    return [...this.#known.values()].map(([it]) => it);
  }

  /** @param input as the schema of the verb says: whoever calls has checked it */
  async ask<Where extends Route>(
    at: Where,
    input: InputOf<Where>,
    asked: Asked,
  ): Promise<OutputOf<Where>> {
    // The operation of the verb has given it.
    return (await this.answer(at, input, asked)) as OutputOf<Where>;
  }

  /** The same for who knows the verb only when it runs. */
  async answer(at: string, input: object, asked: Asked): Promise<unknown> {
    const [it, operation] = this.#known.get(at) ?? [];
    if (it === undefined || operation === undefined) throw new Error(`nobody answers ${at} here`);
    return await this.#conduct(it, input, asked, async (call) => await operation(input, call));
  }
}

/** What an operation is told besides its input. */
interface Known extends Asked {
  readonly caller: KnownCaller;
}

/** On a node that keeps no audit log: asks for the role alone. */
export const conductAlone: EndpointMiddleware<Known> = async (it, input, asked, work) => {
  const { caller, life } = asked;
  const role = roleFor(it.role, input, caller);
  requireSignedIn(caller);
  if (role !== null) requireRole(caller, role);
  return await work({ caller, life });
};

/**
 * Asks for what a route needs that is written by hand. Throws UNAUTHENTICATED or PERMISSION_DENIED. Whether a
 * task is the caller's own, its operation asks.
 */
export function requireNeeds(caller: Caller, needs: RoleRequirement): void {
  if (needs === 'nobody') return;
  requireSignedIn(caller);
  if (needs === 'node') return void requireNode(caller);
  const [role = '', other] = needs.split(' or ');
  if (other === 'node' && caller.principal.kind === 'node') return;
  // What is left of it is another need.
  const least = roleFor(role as RoleRequirement, {}, caller);
  if (least !== null) requireRole(caller, least);
}

/** Null: any sign-in will do. */
export function roleFor(needs: RoleRequirement, input: object, caller: Caller): ApiRole | null {
  switch (needs) {
    case 'viewer':
    case 'submitter':
    case 'operator':
    case 'admin':
      return needs;
    case 'submitter of it':
      // The operation knows whose it is.
      return 'submitter';
    case 'admin or oneself':
      return 'name' in input && userOf(caller) === input.name ? 'viewer' : 'admin';
    case 'local':
      requireLocal(caller);
      return 'admin';
    case 'anybody known':
      return null;
    default:
      throw new Error(`no verb needs "${needs}"`);
  }
}
