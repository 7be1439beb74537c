/** Handler for `muster doctor`. */
import { readFile, writeFile } from 'node:fs/promises';
import { hostname } from 'node:os';
import { setTimeout as after } from 'node:timers/promises';
import type { RunningNodeView } from '../../cluster/membership/discovery/api.ts';
import type { LocalReplicasView } from '../../core/worker/api.ts';
import type { SelfTest } from '../../domain/runtimes/self-test.ts';
import { type MusterError, toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { version } from '../../lib/version.ts';
import type { DoctorReport } from '../../observability/doctor/model/diagnose.ts';
import type { Finding, FindingLevel } from '../../observability/doctor/model/finding.ts';
import { redactFindings } from '../../observability/doctor/model/redact.ts';
import { withSystemCommands } from '../aliases.ts';
import type { Cli } from '../cli.ts';
import { isInProject } from '../compose/compose-directory.ts';
import type { Paint, Tone } from '../output.ts';
import { columnsOf, type View } from '../render/column.ts';

/** How long the local node gets to respond. A small board can take this long just after its start. */
const nodeTimeoutMs = 20_000;
/** How much longer the requests that need a controller may take. */
const controllerTimeoutMs = 3000;

const findingView: View<Finding> = {
  id: ({ check, level }) => `${check}=${level}`,
  columns: columnsOf<Finding>({
    check: {},
    level: {},
    summary: { mayShrink: true },
    suggestion: { mayShrink: true },
  }),
};

/** Runs the checks and prints the report. Returns 1 if a problem prevents the node from working. */
export async function runDoctorCommand(
  cli: Cli,
  _: readonly string[],
  options: { readonly report?: boolean },
): Promise<number> {
  const { runDiagnostics: run } = await cli.daemonCode.commands();
  const client = await cli.localClient();
  // The node is queried repeatedly, but this request starts programs.
  const selfTest = client.request('GET /node/self-test', { storage: true }).catch(() => null);
  const report = await run(() => queryNode(cli, selfTest));
  if (cli.format === 'json') {
    await cli.writeJson(report);
  } else if (cli.format === 'table' && !cli.quiet) {
    const text = doctorText(report, cli.paint);
    await cli.out.write(isInProject(cli) ? withSystemCommands(text) : text);
  } else {
    await cli.showList(findingView, report.findings, '');
  }
  if (options.report) await writeReport(cli, report);
  return report.healthy ? 0 : 1;
}

async function writeReport(cli: Cli, { findings }: DoctorReport): Promise<void> {
  const release = await readFile('/etc/os-release', 'utf8').catch(() => '');
  const users = ['USER', 'SUDO_USER', 'USERNAME'].flatMap((name) => cli.env[name] ?? []);
  const content = {
    version,
    distribution: /^PRETTY_NAME="?([^"\n]*)/m.exec(release)?.[1] ?? null,
    findings: redactFindings(findings, [hostname(), ...users.filter((name) => name !== 'root')]),
  };
  const path = `muster-report-${Date.now()}.json`;
  await writeFile(path, `${JSON.stringify(content, null, 2)}\n`, { flag: 'wx' });
  await cli.note(`wrote ${path}; read it before you attach it to a bug report`);
}

/** Queries the local node. Returns null if it accepts no connection. */
async function queryNode(
  cli: Cli,
  selfTestRequest: Promise<SelfTest | null>,
): Promise<RunningNodeView | 'slow' | null> {
  const client = await cli.localClient();
  // These promises never reject, so it is safe to leave them unawaited.
  const statusRequest = client.request('GET /status').then(() => 'ok' as const, toMusterError);
  // Only the owner of the node may list its replicas.
  const replicasRequest = client.request('GET /node/replicas').catch(() => null);
  const controllersRequest = client.request('GET /controllers').catch(() => null);
  try {
    const requests = Promise.all([client.request('GET /members'), client.request('GET /network')]);
    const responses = await Promise.race([requests, after(nodeTimeoutMs, null, { ref: false })]);
    if (responses === null) return 'slow';
    const [members, network] = responses;
    const selfTest = await selfTestRequest;
    const timeout = after(controllerTimeoutMs, null, { ref: false });
    const status = await Promise.race([statusRequest, timeout]);
    // On a worker, this error comes from a controller that has accepted the node's certificate.
    if (status === 'ok' || status?.reason?.code === 'not_signed_in') {
      const { warnings = [], controllers = [] } =
        (await Promise.race([controllersRequest, timeout])) ?? {};
      return {
        members,
        network,
        selfTest,
        refusal: null,
        outage: null,
        controllerWarnings: warnings,
        offlineControllerIds: controllers.filter(({ online }) => !online).map(({ id }) => id),
      };
    }
    const refusal = status?.code === 'UNAUTHENTICATED' ? status : null;
    return {
      members,
      network,
      selfTest,
      refusal,
      controllerWarnings: [],
      offlineControllerIds: [],
      outage: outageOf(status, await Promise.race([replicasRequest, timeout])),
    };
  } catch (error) {
    return toMusterError(error).code === 'TIMEOUT' ? 'slow' : null;
  }
}

/**
 * Describes the outage, or returns null if a controller is reachable.
 * @param error The error of a request to the controller, or null if there was no response in time.
 */
function outageOf(
  error: MusterError | null,
  local: LocalReplicasView | null,
): readonly string[] | null {
  const isUnreachable =
    error === null ? local?.is_connected === false : error.code === 'UNAVAILABLE';
  if (!isUnreachable) return null;
  const replicas = (local?.replicas ?? []).map(
    ({ service, task_id: id, state, restarts, reason }) => {
      const count = restarts > 0 ? ` (restarts: ${restarts})` : '';
      return `replica ${id} of ${service ?? 'a service'} is ${state}${count}${reason === null ? '' : `: ${reason}`}`;
    },
  );
  return [error?.details ?? 'the controller does not respond', ...replicas];
}

const marks: Readonly<Record<FindingLevel, readonly [mark: string, tone: Tone]>> = {
  ok: ['ok', 'ok'],
  note: ['note', 'plain'],
  warning: ['warning', 'warning'],
  blocker: ['BLOCKER', 'danger'],
};

/** Formats the report: one line per check, plus details and a suggestion for each problem. */
export function doctorText({ findings, healthy }: DoctorReport, paint: Paint): string {
  const blockers = findings.filter(({ level }) => level === 'blocker').length;
  const end = healthy
    ? paint('ok', 'No blockers found.')
    : paint('danger', `${blockers} ${blockers === 1 ? 'blocker' : 'blockers'} found.`);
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
