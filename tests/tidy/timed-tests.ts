/** Repository rule: tests do not assert upper bounds on elapsed time. */
import { parseSync, Visitor } from 'oxc-parser';
import { type Finding, lineAt, type SourceFile } from './source.ts';

const measured =
  /(?:performance\.now\(\)|Date\.now\(\)|cpuUsage\([^)]*\)).* - | - .*(?:performance|Date)\.now\(\)/s;

/**
 * Finds assertions that something took less than a given time, which are flaky on a busy machine.
 * Lower bounds, such as the minimum duration of a lease, are allowed.
 */
export function timedTests(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => path.endsWith('.test.ts') || /^tests\/.*\.ts$/.test(path))
    .flatMap(({ path, text }) => {
      const findings: Finding[] = [];
      const durations = new Set<string>();
      const isDuration = ({ start, end }: { start: number; end: number }) => {
        const code = text.slice(start, end);
        return durations.has(code) || measured.test(code);
      };
      new Visitor({
        VariableDeclarator: ({ id, init }) => {
          if (id.type === 'Identifier' && init && measured.test(text.slice(init.start, init.end))) {
            if (init.type === 'BinaryExpression') durations.add(id.name);
          }
        },
        CallExpression: ({ callee, arguments: [claim] }) => {
          if (!/^assert\b/.test(text.slice(callee.start, callee.end))) return;
          if (claim?.type !== 'BinaryExpression') return;
          const { left, right, operator, start } = claim;
          if (!isDuration(operator.startsWith('<') ? left : right)) return;
          if (!/^[<>]=?$/.test(operator)) return;
          const message =
            'assert the outcome instead of its speed, which varies with load; use checkRecovery or bench/';
          findings.push({ path, line: lineAt(text, start), message });
        },
      }).visit(parseSync(path, text).program);
      return findings;
    });
}
