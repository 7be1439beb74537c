/** Searches the daemon logs of all nodes, the audit log and the events for one request id. */

import type { Authoriser } from '../../cluster/access/controller.ts';
import type { Events } from '../../cluster/events/controller.ts';
import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import type { Logs } from '../../core/tasks/controller/logs/logs.ts';
import { errorText } from '../../lib/errors.ts';
import { type LogLineView, logLineView } from '../../lib/log-line.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { NodeLog } from '../../lib/ports/log.ts';
import { type AuthenticatedCaller, hasScopeFor } from '../../platform/http/api/caller.ts';
import type { Store } from '../../platform/store/ports.ts';
import { observabilityLimits } from '../limits.ts';
import { readNodeLog } from '../logs/controller.ts';
import type { RequestEntryView, RequestRecordsView } from './api.ts';

export interface RequestSearchDeps {
  readonly access: Authoriser;
  readonly store: Store;
  readonly clock: Clock;
  readonly nodeDirectory: NodeDirectory;
  readonly logs: Logs;
  readonly events: Events;
  /** The log of the local daemon. */
  readonly nodeLog: NodeLog;
  node(): { readonly id: string };
}

const nodesAtOnce = 16;
/** The time after which one node is given up. */
const nodeTimeoutMs = 15_000;
/** The time after which no further node is searched. With `nodeTimeoutMs`, it is below a client's timeout. */
const searchTimeoutMs = 30_000;

const entriesMax = observabilityLimits.requestEntriesMax;

/** Never rejects because of a node. A node that cannot be searched is reported in `warnings`. */
export async function searchRequest(
  deps: RequestSearchDeps,
  caller: AuthenticatedCaller,
  requestId: string,
  signal: AbortSignal,
): Promise<RequestRecordsView> {
  const results = await Promise.all([
    searchAudit(deps, caller, requestId),
    searchNodes(deps, requestId, signal),
  ]);
  const all = [...results, searchEvents(deps, caller, requestId)];
  return {
    entries: all
      .flatMap(({ entries }) => entries)
      .toSorted((a, b) => Date.parse(a.time) - Date.parse(b.time)),
    warnings: all.flatMap(({ warnings }) => warnings),
  };
}

function skipped(warning: string): RequestRecordsView {
  return { entries: [], warnings: [warning] };
}

/** Keeps the newest entries of one source. */
function bounded(entries: readonly RequestEntryView[], source: string): RequestRecordsView {
  return {
    entries: entries.slice(-entriesMax),
    warnings:
      entries.length > entriesMax ? [`only the last ${entriesMax} ${source} are included`] : [],
  };
}

async function searchAudit(
  { store, access }: RequestSearchDeps,
  caller: AuthenticatedCaller,
  requestId: string,
): Promise<RequestRecordsView> {
  if (!access.may(caller, 'audit.search'))
    return skipped('the audit log was not searched, because you may not read it');
  const { items } = await store.audit({ requestId, offset: 0, limit: entriesMax + 1 });
  const entries = items
    .toReversed()
    .map(({ at, action, actor, subject, source, result, details }) => {
      const fields = { actor, subject, source, result, ...(details !== null && { details }) };
      const line = logLineView(at, result === 'ok' ? 'info' : 'warn', action, fields);
      return { ...line, source: 'audit', node: null } as const;
    });
  return bounded(entries, 'audit entries');
}

function searchEvents(
  { events }: RequestSearchDeps,
  caller: AuthenticatedCaller,
  requestId: string,
): RequestRecordsView {
  if (!hasScopeFor(caller, 'cluster'))
    return skipped('events were not searched, because you may not read them');
  const entries = events.ofRequest(requestId).map(({ at, kind, what, node, taskId, cause }) => {
    const line = logLineView(at, 'info', `${kind}.${what}`, {
      taskId,
      ...(cause !== null && { cause }),
    });
    return { ...line, source: 'event', node } as const;
  });
  return bounded(entries, 'events');
}

async function searchNodes(
  deps: RequestSearchDeps,
  requestId: string,
  signal: AbortSignal,
): Promise<RequestRecordsView> {
  const { nodeDirectory, clock } = deps;
  const deadlineMs = clock.now() + searchTimeoutMs;
  const remaining = nodeDirectory.list().values();
  const results: RequestRecordsView[] = [];
  const work = async () => {
    for (const node of remaining) {
      const timeout = new AbortController();
      const cancel = clock.after(nodeTimeoutMs, () => timeout.abort());
      if (clock.now() > deadlineMs) timeout.abort();
      try {
        const lines = await readLines(
          deps,
          node.id,
          requestId,
          AbortSignal.any([signal, timeout.signal]),
        );
        const entries = lines.map((line) => ({ ...line, source: 'log', node: node.name }) as const);
        results.push(bounded(entries, `log lines of node ${node.name}`));
      } catch (error) {
        const problem = timeout.signal.aborted ? 'the search timed out' : errorText(error);
        results.push(skipped(`the log of node ${node.name} was not searched: ${problem}`));
      } finally {
        cancel();
      }
    }
  };
  await Promise.all(Array.from({ length: nodesAtOnce }, work));
  return {
    entries: results.flatMap(({ entries }) => entries),
    warnings: results.flatMap(({ warnings }) => warnings).toSorted(),
  };
}

/** Reads one line more than is returned, which shows whether the result is complete. */
async function readLines(
  { logs, nodeLog, node }: RequestSearchDeps,
  nodeId: string,
  requestId: string,
  signal: AbortSignal,
): Promise<readonly LogLineView[]> {
  signal.throwIfAborted();
  const query = {
    requestId,
    level: 'debug',
    sinceMs: null,
    lines: entriesMax + 1,
    follow: false,
  } as const;
  if (nodeId === node().id) return await Array.fromAsync(nodeLog.read(query, signal));
  const lines: LogLineView[] = [];
  const emit = async (line: LogLineView) => {
    // A hostile node may ignore the filter and the limit.
    if (line.fields['requestId'] === requestId && lines.length < query.lines) lines.push(line);
  };
  await readNodeLog(logs, nodeId, query, { onAccepted: () => {}, emit, signal });
  return lines;
}
