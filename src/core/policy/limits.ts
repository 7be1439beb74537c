/** Resource limits of the policy feature. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const policyLimits = {
  /** Size of a policy file. */
  policyFileBytesMax: 64 << 10,
  /** Rules in all policies together. A policy that would exceed the limit is rejected. */
  policyRulesMax: 100,
  /** Characters in the expression of a rule. */
  expressionLengthMax: 2000,
  /** Levels of nested brackets in an expression. */
  expressionNestingMax: 24,
  /**
   * Estimated steps of one evaluation of a rule for the largest possible task. A step takes about a
   * microsecond. A more expensive rule is rejected when it is applied.
   */
  evaluationStepsMax: 250_000,
  /**
   * Entries of `task.command` that a rule can read. For a longer command, a rule that reads the field
   * fails.
   */
  commandEntriesMax: 4096,
  /** Changes to policies that wait for the store. Further changes are rejected with HTTP 429. */
  pendingChangesMax: 16,
  /** Number of recent tasks that `muster policy test` evaluates. */
  testedTasksMax: 1000,
  /** Results cached for each rule, and cached classes of tasks. At the limit, the cache is emptied. */
  cachedResultsMax: 10_000,
  /** Results cached for pairs of a class of tasks and a node. At the limit, the cache is emptied. */
  cachedNodeResultsMax: 200_000,
} as const;
