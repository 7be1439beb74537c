/** Derives the default lending rules from a node's settings. */

import { type LendingRules, unrestrictedLending } from '../../../../domain/nodes/lending-rules.ts';
import { parseSize } from '../../../../lib/size.ts';
import type { Config } from '../../../../platform/config/model/config.ts';

/** The rules that apply until any are set. */
export function defaultRules(config: Config): LendingRules {
  const { text: cpus } = config['worker.cpus'];
  const { text: memory } = config['worker.memory'];
  return {
    ...unrestrictedLending,
    cpus: cpus === null ? null : Number(cpus),
    memory_bytes: memory === null ? null : parseSize(memory),
  };
}
