/** Parses the output of a `snapshot` job. */
import { SnapshotReport } from '../../../execution/volumes/model/jobs.ts';
import { matches } from '../../../lib/validate.ts';

/** Merges the valid lines. */
export function parseSnapshotReport(text: string): SnapshotReport {
  const report: SnapshotReport = {};
  for (const line of text.split('\n', 2)) {
    try {
      const parsed: unknown = JSON.parse(line);
      if (matches(SnapshotReport, parsed)) Object.assign(report, parsed);
    } catch {
      // The caller reports the missing field.
    }
  }
  return report;
}
