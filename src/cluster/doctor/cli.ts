import { setTimeout as after } from 'node:timers/promises';
import type { Cli } from '../../cli/cli.ts';
import type { Paint, Tone } from '../../cli/output.ts';
import { columnsOf, type View } from '../../cli/render/column.ts';
import { toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { RunningNodeView } from '../discovery/api.ts';
import type { DoctorReport, Finding, FindingLevel } from './model/diagnose.ts';

/** A node that takes longer does not answer. */
const answerMs = 3000;

const findingView: View<Finding> = {
  id: ({ check, level }) => `${check}=${level}`,
  columns: columnsOf<Finding>({
    check: {},
    level: {},
    summary: { mayShrink: true },
    suggestion: { mayShrink: true },
  }),
};

/** Exit code 1 when something stands in the way. */
export async function examine(cli: Cli): Promise<number> {
  const { examine: run } = await cli.daemonCode.commands();
  const report = await run(await askNode(cli));
  if (cli.format === 'json') {
    await cli.writeJson(report);
  } else if (cli.format === 'table' && !cli.quiet) {
    await cli.out.write(doctorText(report, cli.paint));
  } else {
    await cli.showList(findingView, report.findings, '');
  }
  return report.healthy ? 0 : 1;
}

/** Null: no node answers here. */
async function askNode(cli: Cli): Promise<RunningNodeView | null> {
  // That may be the node of root, by its group.
  const client = await ((await cli.isLocal()) ? cli.client() : cli.localClient());
  const late = after(answerMs, null, { ref: false });
  // Never rejects.
  const refused = client.request('GET /status').then(
    () => null,
    (error: unknown) => {
      const refusal = toMusterError(error);
      return refusal.code === 'UNAUTHENTICATED' ? refusal : null;
    },
  );
  try {
    const asked = Promise.all([client.request('GET /members'), client.request('GET /network')]);
    const answered = await Promise.race([asked, late]);
    if (answered === null) return null;
    const [members, network] = answered;
    return { members, network, refusal: await Promise.race([refused, late]) };
  } catch {
    return null;
  }
}

const marks: Readonly<Record<FindingLevel, readonly [mark: string, tone: Tone]>> = {
  ok: ['ok', 'ok'],
  note: ['note', 'plain'],
  warning: ['warning', 'warning'],
  blocker: ['BLOCKER', 'danger'],
};

/** One line per check, and for what is wrong the details and what to do. */
export function doctorText({ findings, healthy }: DoctorReport, paint: Paint): string {
  const blockers = findings.filter(({ level }) => level === 'blocker').length;
  const end = healthy
    ? paint('ok', 'Nothing stands in the way.')
    : paint(
        'danger',
        `${blockers} ${blockers === 1 ? 'thing stands' : 'things stand'} in the way.`,
      );
  return `${findings.map((finding) => findingText(finding, paint)).join('')}\n${end}\n`;
}

function findingText({ level, summary, details, suggestion }: Finding, paint: Paint): string {
  const [mark, tone] = marks[level];
  const indent = ' '.repeat(9);
  const lines = [`${paint(tone, mark.padEnd(9))}${printable(summary)}`];
  if (level !== 'ok') {
    lines.push(...details.map((detail) => `${indent}${printable(detail)}`));
    if (suggestion !== null)
      lines.push(`${indent}${paint('strong', '→')} ${printable(suggestion)}`);
  }
  return `${lines.join('\n')}\n`;
}
