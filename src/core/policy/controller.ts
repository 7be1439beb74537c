/** Stores policies, keeps the scheduler's copy of them current, and implements their endpoints. */

import { taskTitle } from '../../domain/tasks/records.ts';
import { compareNames } from '../../lib/compare-names.ts';
import { errorText, MusterError } from '../../lib/errors.ts';
import { Mutex } from '../../lib/mutex.ts';
import { suggestionFor } from '../../lib/suggestions.ts';
import { isoTime } from '../../lib/wall-time.ts';
import type { Call, ControllerContext } from '../../platform/controller.ts';
import type { Input, Operations } from '../../platform/http/api/endpoint.ts';
import {
  type AuditedCommit,
  Collection,
  type Step,
} from '../../platform/store/controller/collection.ts';
import { scanTasks } from '../../platform/store/controller/scan-tasks.ts';
import type { Pings } from '../nodes/controller/pings.ts';
import { demandKey } from '../scheduler/placement/demand.ts';
import type { Queue } from '../tasks/controller/queue.ts';
import type { policies as endpoints, PolicyTestView, PolicyView } from './api.ts';
import { policyLimits } from './limits.ts';
import type { CompiledPolicy } from './model/compile.ts';
import { namePattern, nameRule } from './model/definition.ts';
import { ActiveRule, PolicySet } from './model/evaluate.ts';
import { type Effect, effectOf } from './model/replay.ts';

/** A stored policy (collection `policies`, keyed by name). Only its source is stored. */
interface PolicyRecord {
  readonly name: string;
  readonly source: string;
  readonly appliedBy: string;
  /** Wall-clock milliseconds since 1970. */
  readonly appliedAt: number;
}

interface LoadedPolicy extends Pick<CompiledPolicy, 'format' | 'notes'> {
  readonly rules: readonly ActiveRule[];
}

export interface PoliciesDeps extends Pick<ControllerContext, 'store' | 'clock' | 'log'> {
  readonly queue: Pick<Queue, 'dispatcher' | 'tasks' | 'setPolicy' | 'countRejectedByPolicy'>;
  readonly pings: Pings;
  userNameOf(this: void, owner: string): string;
}

/** A summary of the policies for one node. */
export interface PolicyStatus {
  readonly names: readonly string[];
  /** Each rule, as `POLICY/RULE`. */
  readonly rules: readonly string[];
  /** Whether any `admit` or `place` rule is enforced. */
  readonly isEnforced: boolean;
  /** Whether an enforced rule that reads only node fields excludes the node now, for all work. */
  readonly isNodeExcluded: boolean;
}

type PolicyFile = Input<typeof endpoints.apply>;

/** `policy test` yields to the event loop after working for this long. */
const testSliceMs = 20;

async function compile(source: string): Promise<CompiledPolicy> {
  return (await import('./model/compile.ts')).compilePolicy(source);
}

function load(name: string, { format, notes, rules }: CompiledPolicy): LoadedPolicy {
  return { format, notes, rules: rules.map((rule) => new ActiveRule(name, rule)) };
}

/**
 * Stands in for a stored policy that this version cannot compile, such as one that a newer controller
 * applied. It rejects all work, because ignoring the policy could allow what it forbids.
 */
function unreadable(error: unknown): CompiledPolicy {
  const rule = {
    name: 'unreadable',
    kind: 'admit',
    mode: 'enforce',
    message: `the controller cannot load the policy, so an admin must replace or remove it: ${errorText(error)}`,
    expression: 'false',
    reads: { task: [], user: [], node: [] },
    testedNodeFields: [],
    evaluate: () => false,
  } as const;
  return { format: 'toml', name: null, notes: [], rules: [rule] };
}

function tooManyChanges(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many policy changes are in progress', {
    suggestion: 'try again in a few seconds',
  });
}

/** The cluster's policies. Work must satisfy all of them. */
export class Policies {
  readonly #deps: PoliciesDeps;
  readonly #records = new Collection<PolicyRecord>('policies');
  readonly #loaded = new WeakMap<PolicyRecord, LoadedPolicy>();
  #active: PolicySet | null = null;
  /** Changes run one at a time, so that the scheduler never receives an uncommitted policy. */
  readonly #exclusive = new Mutex(policyLimits.pendingChangesMax, tooManyChanges);

  constructor(deps: PoliciesDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
    for (const record of this.#all) {
      const compiled = await compile(record.source).catch((error: unknown) => {
        const fields = { policy: record.name, problem: errorText(error) };
        this.#deps.log.error('cannot load a policy; all new work is rejected', fields);
        return unreadable(error);
      });
      this.#loaded.set(record, load(record.name, compiled));
    }
    if (this.#records.size > 0) this.#activate();
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    list: () => this.#all.map((record) => this.#view(record)),
    show: ({ id }) => this.#view(this.#find(id)),
    apply: async (file, { caller, commit }) => {
      const { name, loaded } = await this.#read(file);
      const appliedAt = this.#deps.clock.wallNow();
      const record = { name, source: file.source, appliedBy: caller.principal.actor, appliedAt };
      this.#loaded.set(record, loaded);
      const details = loaded.rules.map(({ rule }) => `${rule.name} (${rule.mode})`).join(', ');
      const audited = commit.withAuditFields({ subject: name, details: details.slice(0, 1000) });
      await this.#change(audited, () => {
        this.#checkRuleCount(name, loaded);
        return this.#records.put(name, record);
      });
      const view = this.#view(record);
      return { ...view, notes: [...view.notes, ...this.#heldNote()] };
    },
    test: async (file) => await this.#test((await this.#read(file)).loaded),
    remove: async ({ id }, { commit }) => {
      const view = this.#view(this.#find(id));
      await this.#change(commit, () => this.#records.delete(id));
      return view;
    },
  };

  /** Returns null if the cluster has no policy. */
  statusOn(nodeId: string): PolicyStatus | null {
    const active = this.#active;
    if (active === null) return null;
    const node = this.#deps.queue.dispatcher.node(nodeId);
    return {
      names: [...new Set(active.rules.map(({ policy }) => policy))],
      rules: active.rules.map(({ policy, rule }) => `${policy}/${rule.name}`),
      isEnforced: active.rules.some(
        ({ rule }) => rule.kind !== 'prefer' && rule.mode === 'enforce',
      ),
      isNodeExcluded: node !== undefined && active.excludes(node),
    };
  }

  /** Sorted by name, so that the order of the rules is the same after a restart. */
  get #all(): readonly PolicyRecord[] {
    const records = this.#records.all().map(([, record]) => record);
    return records.toSorted((a, b) => compareNames(a.name, b.name));
  }

  #find(name: string): PolicyRecord {
    const record = this.#records.get(name);
    if (record) return record;
    const names = this.#all.map((one) => one.name);
    throw new MusterError('NOT_FOUND', 'there is no such policy', {
      details: `no policy is named ${JSON.stringify(name)}`,
      suggestion: suggestionFor(name, names, 'see: muster policy list'),
    });
  }

  #loadedOf(record: PolicyRecord): LoadedPolicy {
    const loaded = this.#loaded.get(record);
    if (!loaded) throw new Error(`the policy ${record.name} has not been compiled`);
    return loaded;
  }

  async #read({ source, name: requested }: PolicyFile) {
    const compiled = await compile(source);
    const name = requested ?? compiled.name ?? 'policy';
    if (namePattern.test(name)) return { name, loaded: load(name, compiled) };
    throw new MusterError('INVALID_ARGUMENT', 'the name of the policy is not valid', {
      details: JSON.stringify(name),
      suggestion: `${nameRule}; in the CLI, set it with --name`,
    });
  }

  #checkRuleCount(name: string, { rules }: LoadedPolicy): void {
    const others = this.#all.filter((record) => record.name !== name);
    const count = others.reduce((sum, one) => sum + this.#loadedOf(one).rules.length, rules.length);
    if (count <= policyLimits.policyRulesMax) return;
    throw new MusterError('RESOURCE_EXHAUSTED', 'too many policy rules', {
      details: `the policies would have ${count} rules; the limit is ${policyLimits.policyRulesMax}`,
      suggestion: 'combine related rules, or remove a policy with `muster policy remove`',
    });
  }

  async #change(commit: AuditedCommit, stepOf: () => Step): Promise<void> {
    await this.#exclusive.run(async () => {
      await commit.commit(this.#deps.store, [], [stepOf()]);
      this.#activate();
    });
  }

  #activate(): void {
    const { queue, pings, userNameOf } = this.#deps;
    const rules = this.#all.flatMap((record) => this.#loadedOf(record).rules);
    const policy = rules.length === 0 ? null : new PolicySet(rules, userNameOf);
    this.#active = policy;
    queue.setPolicy(policy);
    pings.setFrequent(policy?.readsPings ?? false);
  }

  #heldNote(): readonly string[] {
    const count = this.#deps.queue.countRejectedByPolicy();
    if (count === 0) return [];
    return [
      `unfinished tasks that violate an admit rule: ${count}; running attempts continue, but no new attempt starts`,
    ];
  }

  async #test({ rules, notes }: LoadedPolicy): Promise<PolicyTestView> {
    const { queue, pings, clock, userNameOf } = this.#deps;
    const candidate = new PolicySet(rules, userNameOf);
    if (candidate.readsPings) await pings.pingAll();
    const nodes = [...queue.dispatcher.nodes()].filter(({ removed }) => !removed);
    const effects = new Map<string, Effect | null>();
    const tasks: PolicyTestView['tasks'][number][] = [];
    let sliceEndMs = clock.now() + testSliceMs;
    let testedCount = 0;
    const newest = scanTasks(queue, {}, { limit: policyLimits.testedTasksMax });
    for await (const { id, spec, owner, nodeId } of newest) {
      testedCount += 1;
      if (clock.now() > sliceEndMs) {
        await new Promise(setImmediate);
        sliceEndMs = clock.now() + testSliceMs;
      }
      const demand = { ...queue.dispatcher.demandFor(spec, owner), policy: null };
      const policy = candidate.forTask(spec, owner, demand.role);
      const ranOn = queue.dispatcher.node(nodeId);
      const key = `${nodeId} ${demandKey({ ...demand, policy })}`;
      if (!effects.has(key)) effects.set(key, effectOf(policy, demand, nodes, ranOn));
      const found = effects.get(key);
      if (!found) continue;
      const { effect, movedTo, reason } = found;
      const about = { task_id: id, name: taskTitle(spec), owner, node: ranOn?.name ?? null };
      tasks.push({ ...about, effect, moved_to: movedTo, reason });
    }
    return { tasks_tested: testedCount, notes, tasks };
  }

  #view(record: PolicyRecord): PolicyView {
    const { format, notes, rules } = this.#loadedOf(record);
    return {
      name: record.name,
      format,
      rules: rules.map(({ rule: { name, kind, mode, message, expression }, ...counts }) => ({
        name,
        kind,
        mode,
        message,
        expression,
        warnings: counts.warningCount,
        last_warned_task_id: counts.lastWarnedTaskId,
      })),
      source: record.source,
      notes,
      applied_by: record.appliedBy,
      applied_at: isoTime(record.appliedAt),
    };
  }
}
