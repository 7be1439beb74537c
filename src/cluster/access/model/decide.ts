/** The form of an access rule, and how it is evaluated. */

import type { ApiRole, Scope } from '../../../domain/roles.ts';
import type { Owned } from '../../../lib/principals.ts';

/** The fields of a principal that rules can read. */
export interface Subject {
  readonly id: string;
  readonly actor: string;
  readonly role: ApiRole | null;
  /** The scopes that an API key is limited to. Absent means all. */
  readonly scopes?: readonly Scope[] | undefined;
}

/** What rules can look up about the owners of resources. */
export interface Owners {
  /** The name under which memory servers know the current holder of a name. */
  memoryNameOf(owner: string): string;
  /** Null if the owner no longer exists or has no role. */
  roleOfAnyOwner(owner: string): ApiRole | null;
  /** Like `roleOfAnyOwner`, but a removed key keeps its role. */
  lastingRoleOf(resource: Owned): ApiRole | null;
  /** Whether an admin has permitted the host network for this owner. */
  hasHostNetwork(owner: string): boolean;
}

export type Condition<Facts = unknown> = (
  principal: Subject,
  facts: Facts,
  owners: Owners,
) => boolean;

/** A list of clauses. A rule allows an action if all conditions of at least one clause hold. */
export type Rule<Facts> = readonly (readonly Condition<Facts>[])[];

/** Builds a rule. Each argument is a clause: one condition, or several that must all hold. */
export function anyOf<Facts>(
  ...clauses: readonly (Condition<Facts> | Condition<Facts>[])[]
): Rule<Facts> {
  return clauses.map((clause) => (Array.isArray(clause) ? clause : [clause]));
}

export function allows<Facts>(
  rule: Rule<Facts>,
  principal: Subject,
  facts: Facts,
  owners: Owners,
): boolean {
  return rule.some((clause) => clause.every((holds) => holds(principal, facts, owners)));
}
