/** Names an environment on the node's PATH that a failed task could not see, such as /opt/pytorch. */

import { isSandboxed } from '../../../../domain/runtimes/isolation.ts';
import { optRemedy } from '../../../../domain/runtimes/opt-directories.ts';
import type { AttemptHook } from '../attempt-hook.ts';
import { withReason } from '../attempt-report.ts';

/** How shells, Python and R report a program or package that is not installed. */
const notInstalled =
  /command not found|: not found$|ModuleNotFoundError|there is no package called/m;

export interface HiddenEnvironmentDeps {
  /** See `hiddenOnPath`. */
  readonly hiddenOnPath?: readonly string[];
}

export function hiddenEnvironmentHook({
  hiddenOnPath: names = [],
}: HiddenEnvironmentDeps): AttemptHook {
  return {
    name: 'hidden environment',
    async exited({ assignment: { spec }, exit }, report) {
      const isRestricted = isSandboxed(exit.isolationLevel) || exit.isConfined;
      if (names.length === 0 || report.isSuccess || !isRestricted) return report;
      const { reason, stderr } = report.outcome;
      const errors = `${reason}\n${Buffer.from(stderr?.tail_base64 ?? '', 'base64').toString()}`;
      if ((spec.image ?? spec.packages) !== undefined || !notInstalled.test(errors)) return report;
      const paths = names.map((name) => `/opt/${name}`).join(' and ');
      const hint = `hint: the node's PATH has ${paths}, which tasks cannot see; to change that, ${optRemedy(names)}`;
      return withReason(report, reason === undefined ? hint : `${reason}; ${hint}`);
    },
  };
}
