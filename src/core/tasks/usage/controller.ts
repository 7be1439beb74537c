/** Stores the dispatcher's usage as one document per day, and builds reports from those documents. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import { toMusterError } from '../../../lib/errors.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { ControllerContext } from '../../../platform/controller.ts';
import type { Write } from '../../../platform/store/ports.ts';
import {
  type Amounts,
  addAmounts,
  noAmounts,
  UsageMeter,
  type UsageRow,
  unassigned,
} from '../../scheduler/usage-meter.ts';
import type { UsageReportView } from './api.ts';

const collection = 'usage';
const dayMs = 24 * 3_600_000;
/** Energy is the measured power at these intervals multiplied by their length. */
const sampleMs = 15_000;
/** A crash or failover loses at most this much usage. */
const saveMs = 5 * 60_000;
/** Replaces `saveMs` while no work runs, so that an idle cluster rarely writes to its disk. */
const idleSaveMs = 3_600_000;

export interface UsageDeps extends Pick<ControllerContext, 'store' | 'clock' | 'log'> {
  /** Returns the usage since the last call. */
  meterUsage(): readonly UsageRow[];
  nodeNameOf(nodeId: string): string;
}

interface ReportQuery {
  readonly by?: UsageReportView['by'];
  readonly days?: number;
  readonly account?: string;
  readonly node?: string;
}

export class Usage {
  readonly #deps: UsageDeps;
  /** The usage that is not in the store yet, by day. */
  readonly #unsaved = new Map<string, UsageMeter>();
  #savedAtMs: number;
  #prunedDay = '';
  /** Saves and reports run in turn, so that a report counts each row exactly once. */
  #turn: Promise<unknown> = Promise.resolve();
  #cancelTimer: () => void = () => {};

  constructor(deps: UsageDeps) {
    this.#deps = deps;
    this.#savedAtMs = deps.clock.now();
  }

  start(): void {
    const { clock } = this.#deps;
    this.#cancelTimer = clock.after(sampleMs, () => {
      this.start();
      this.#sample();
      const hasWork = [...this.#unsaved.values()].some(({ rows }) =>
        rows.some(({ account }) => account !== unassigned),
      );
      if (clock.now() - this.#savedAtMs >= (hasWork ? saveMs : idleSaveMs)) void this.#save();
    });
  }

  async stop(): Promise<void> {
    this.#cancelTimer();
    this.#sample();
    await this.#save();
  }

  report({ by = 'account', days = 30, account, node }: ReportQuery): Promise<UsageReportView> {
    this.#sample();
    return this.#inTurn(async () => {
      const { clock, nodeNameOf } = this.#deps;
      const dates = Array.from({ length: days }, (_, back) =>
        dayOf(clock.wallNow() - back * dayMs),
      );
      const totals = new Map<string | null, Amounts>();
      for (const day of dates) {
        for (const row of [...(await this.#stored(day)), ...(this.#unsaved.get(day)?.rows ?? [])]) {
          const names = {
            account: this.#accountName(row.account),
            node: nodeNameOf(row.nodeId),
            day,
          };
          if (account !== undefined && ![account, `user:${account}`].includes(names.account))
            continue;
          if (node !== undefined && node !== names.node) continue;
          const total = totals.get(names[by]) ?? noAmounts();
          totals.set(names[by], total);
          addAmounts(total, row);
        }
      }
      const rows = [...totals]
        .toSorted(
          ([a], [b]) => Number(a === null) - Number(b === null) || compareNames(a ?? '', b ?? ''),
        )
        .map(([name, total]) => ({
          name,
          cpu_hours: total.cpuMs / 3_600_000,
          cpu_used_hours: total.cpuUsedMs / 3_600_000,
          gpu_hours: total.gpuMs / 3_600_000,
          gpu_used_hours: (total.gpuUsedMs ?? 0) / 3_600_000,
          gpu_memory_peak_bytes: total.gpuPeakBytes ?? null,
          energy_kwh: total.energyJoules > 0 ? total.energyJoules / 3_600_000 : null,
        }));
      return { by, since: dates.at(-1) ?? '', rows };
    });
  }

  /** Converts an account id, such as `user:ann/1790000000000`, to the name of an owner. */
  #accountName(account: string): string | null {
    if (account === unassigned) return null;
    return account.replace(/\/\d+$/, '');
  }

  #sample(): void {
    this.#addUnsaved(dayOf(this.#deps.clock.wallNow()), this.#deps.meterUsage());
  }

  #addUnsaved(day: string, rows: readonly UsageRow[]): void {
    if (rows.length === 0) return;
    const meter = this.#unsaved.get(day) ?? new UsageMeter();
    this.#unsaved.set(day, meter);
    for (const row of rows) meter.add(row.account, row.nodeId, row);
  }

  /** Never rejects. If a commit fails, its usage stays in memory for the next save. */
  #save(): Promise<void> {
    const { store, clock, log } = this.#deps;
    this.#savedAtMs = clock.now();
    return this.#inTurn(async () => {
      for (const [day, meter] of [...this.#unsaved]) {
        this.#unsaved.delete(day);
        try {
          const total = new UsageMeter();
          for (const row of [...(await this.#stored(day)), ...meter.rows])
            total.add(row.account, row.nodeId, row);
          const put = { kind: 'document.put', collection, id: day, body: total.rows } as const;
          await store.commit([put, ...(await this.#expired(day))]);
        } catch (error) {
          this.#addUnsaved(day, meter.rows);
          log.warn('failed to save usage', { problem: toMusterError(error).message });
        }
      }
    });
  }

  /** Returns the deletions of the days beyond the retention limit, at most once for each new day. */
  async #expired(day: string): Promise<readonly Write[]> {
    if (day === this.#prunedDay) return [];
    this.#prunedDay = day;
    // Count documents instead of comparing dates, so that a wrong clock cannot delete the history.
    const days = (await this.#deps.store.documents(collection)).map(({ id }) => id).toSorted();
    return days
      .slice(0, -taskLimits.usageDaysMax)
      .map((id) => ({ kind: 'document.delete', collection, id }));
  }

  async #stored(day: string): Promise<readonly UsageRow[]> {
    // Only this class writes the collection.
    return ((await this.#deps.store.document(collection, day)) ?? []) as readonly UsageRow[];
  }

  #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#turn.then(work);
    this.#turn = result.catch(() => {});
    return result;
  }
}

const dayOf = (wallMs: number) => isoTime(wallMs).slice(0, 10);
