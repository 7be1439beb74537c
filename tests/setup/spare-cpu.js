/** Measures whether the machine has CPU time for another test job. */
import { cpus } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';

const sampleMs = 1000;
/** The fraction of all CPU time that must be idle. */
const idleFractionMin = 0.1;

/** Samples the CPUs for one second. Resolves with true if the system does not report their times. */
export async function hasSpareCpu() {
  const before = cpuTimes();
  await delay(sampleMs);
  const after = cpuTimes();
  return after.idleMs - before.idleMs >= idleFractionMin * (after.totalMs - before.totalMs);
}

function cpuTimes() {
  let idleMs = 0;
  let totalMs = 0;
  for (const { times } of cpus()) {
    idleMs += times.idle;
    totalMs += times.idle + times.user + times.nice + times.sys + times.irq;
  }
  return { idleMs, totalMs };
}
