/** Derives the default lending rules from a node's settings. */

import { type LendingRules, unrestrictedLending } from '../../../../domain/nodes/lending-rules.ts';
import { parseSize } from '../../../../lib/size.ts';
import type { Config } from '../../../../platform/config/model/config.ts';

/**
 * The rules that apply until the machine's owner sets any.
 * @param isController On a controller, cluster admins may change the rules by default, because
 *   their admin role was granted on that machine.
 */
export function defaultRules(config: Config, isController: boolean): LendingRules {
  const { text: cpus } = config['worker.cpus'];
  const { text: memory } = config['worker.memory'];
  return {
    ...unrestrictedLending,
    cpus: cpus === null ? null : Number(cpus),
    memory_bytes: memory === null ? null : parseSize(memory),
    admins: isController,
  };
}
