/** The speeds of nodes for one kind of task, where run times contradict the nodes' reports. */
import { setNewest } from '../../../lib/set-newest.ts';
import { comparableMsMin, type Run, RunCohort } from './run-cohort.ts';
import { noSpeeds, type Speeds } from './speeds.ts';

/** A node that counts as slow gets few tasks, so nothing might ever show that it has recovered. */
const lifetimeMs = 24 * 3_600_000;
/** Each change discards cached rankings, so smaller ones are not published. */
const changeFactorMin = 1.1;
const cohortsMax = 4;
const nodesMax = 64;

interface Finding {
  readonly speed: number;
  readonly cohortId: string;
  /** On the controller's wall clock. */
  readonly foundAt: number;
}

export class LearnedSpeeds {
  /** Replaced whenever it changes, so that its identity can be the key of a cache. */
  speeds: Speeds = noSpeeds;
  readonly #cohorts = new Map<string, RunCohort>();
  readonly #findings = new Map<string, Finding>();

  /** @param reportedOf Returns the speed that a node has without any run time. */
  add(cohortId: string, run: Run, reportedOf: (nodeId: string) => number): void {
    const cohort = this.#cohorts.get(cohortId) ?? new RunCohort();
    setNewest(this.#cohorts, cohortId, cohort, cohortsMax);
    cohort.add(run);
    if (run.totalMs < comparableMsMin && this.#findings.size === 0) return;
    for (const [nodeId, { foundAt }] of this.#findings)
      if (run.endedAt - foundAt > lifetimeMs) this.#findings.delete(nodeId);
    const comparison = cohort.compare();
    if (comparison === null) return this.#publish();
    const { referenceId, others } = comparison;
    const unit = reportedOf(referenceId);
    this.#findings.delete(referenceId);
    for (const { nodeId, ratio, contradicts } of others) {
      const earlier = this.#findings.get(nodeId);
      if (contradicts(reportedOf(nodeId) / unit)) {
        const finding = { speed: ratio * unit, cohortId, foundAt: run.endedAt };
        setNewest(this.#findings, nodeId, finding, nodesMax);
      } else if (earlier && (earlier.cohortId === cohortId || contradicts(earlier.speed / unit)))
        this.#findings.delete(nodeId);
    }
    this.#publish();
  }

  #publish(): void {
    const isPublished = ([nodeId, { speed }]: readonly [string, Finding]) =>
      Math.abs(Math.log(speed / (this.speeds.get(nodeId) ?? 0))) < Math.log(changeFactorMin);
    if (this.#findings.size === this.speeds.size && this.#findings.entries().every(isPublished))
      return;
    this.speeds = new Map(this.#findings.entries().map(([nodeId, { speed }]) => [nodeId, speed]));
  }
}
