/** Retains the working directory of a task that wrote files without declaring them as outputs. */

import { isByProduct } from '../../../../domain/tasks/changed-files.ts';
import { progressFile } from '../../../../domain/tasks/mount-points.ts';
import { specWithReceived } from '../../../../domain/tasks/received-inputs.ts';
import { exactPattern, matchesPatterns } from '../../../../lib/glob.ts';
import type { AttemptHook } from '../attempt-hook.ts';

/** Programs create these as a side effect, so they are retained without a notice. */
const incidentalPath = /^\.|(^|\/)__pycache__\//;
/** Bounds the time that matching takes. The files of longer patterns are also retained. */
const patternLengthMax = 1000;

export function undeclaredFilesHook(): AttemptHook {
  return {
    name: 'undeclared-files',
    async exited({ assignment }, report) {
      const spec = specWithReceived(assignment);
      const { outcome, written, keepsWork, hasRoom } = report;
      // Unstored changes are retained in any case, and the notice needs their names.
      const isUnstored = outcome.changed_files?.problem !== undefined;
      if (written.count === 0 || (!isUnstored && (keepsWork || !hasRoom))) return report;
      // No other node has confirmed the undeclared files of a task with `verify`.
      if (spec.lifetime === 'service' || spec.verify !== undefined) return report;
      const { outputs: stored = [] } = outcome;
      const { outputs: globs = [], memory_outputs: regions = [], checkpoint } = spec;
      const isPacked = stored.some((file) => file.packed_files !== undefined);
      const patterns = [
        ...(isPacked && globs.join('').length <= patternLengthMax ? globs : []),
        ...(checkpoint ? [exactPattern(checkpoint.path)] : []),
      ];
      const hasStoredChanges = outcome.changed_files !== undefined && !isUnstored;
      const declared = new Set([progressFile, ...regions, ...stored.map(({ path }) => path)]);
      const inputs = new Set(spec.inputs?.map(({ path }) => path));
      const paths = written.files
        .filter(({ path, mayBeInput }) => !declared.has(path) && !(mayBeInput && inputs.has(path)))
        .map(({ path }) => path)
        .filter((path) => !hasStoredChanges || isByProduct(path))
        .filter((path) => !matchesPatterns(patterns, path.slice(0, patternLengthMax)));
      const storedCount = stored.reduce((sum, file) => sum + (file.packed_files ?? 1), 0);
      const isTruncated = written.count > written.files.length;
      const count = Math.max(paths.length, isTruncated ? written.count - storedCount : 0);
      if (count === 0) return report;
      const examples = paths
        .filter((path) => !incidentalPath.test(path))
        .toSorted()
        .slice(0, 3)
        .map((path) => path.slice(0, 200));
      return {
        ...report,
        keepsWork: true,
        outcome: { ...outcome, undeclared_files: { count, examples } },
      };
    },
  };
}
