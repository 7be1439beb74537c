/** Removes what identifies a machine, its users or its network from the findings for a bug report. */
import { ipToBytes } from '../../../lib/ip-address.ts';
import type { Finding } from './finding.ts';

/** The checks whose text describes software and hardware. Any other check keeps only its level. */
const describedChecks = new Set([
  ...['system', 'unit', 'isolation', 'limits', 'confinement', 'task network'],
  ...['projects', 'containers', 'volume backups', 'replication', 'virtual IP', 'microvm', 'gpu'],
]);

/** @param names The names of the machine and its users, which the errors of other programs may contain. */
export function redactFindings(findings: readonly Finding[], names: readonly string[]) {
  const redact = (text: string) =>
    text
      .replaceAll(/\w+:\/\/\S+/g, 'URL')
      .replaceAll(/(?<![\w/])\/(?!(dev|proc|sys|usr|boot)\/)[^\s:'")]+/g, 'PATH')
      .replaceAll(/\b\d{1,3}(\.\d{1,3}){3}\b/g, 'ADDRESS')
      .replaceAll(/[\da-f:]+[\da-f]/gi, (word) => (ipToBytes(word) ? 'ADDRESS' : word))
      .replaceAll(/\b[\da-f]{8}-[\da-f-]{27}\b/gi, 'UUID')
      .replaceAll(/[\w-]+(\.[\w-]+)*/g, (word) =>
        names.some((name) => `${word}.`.startsWith(`${name}.`)) ? 'NAME' : word,
      );
  return findings.map(({ check, level, summary, details }) =>
    describedChecks.has(check)
      ? { check, level, summary: redact(summary), details: details.map(redact) }
      : { check: check.replace(/:.*/s, ''), level },
  );
}
