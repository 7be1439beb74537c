import type { Random } from '../../src/lib/testing/random.ts';

/** What goes wrong in one simulation, and how often. Times are mean times between, in ms. */
export interface Faults {
  /** The daemon is killed and comes back. */
  readonly daemonCrashMs: number;
  /** The daemon stops on purpose, says so and comes back. */
  readonly daemonStopMs: number;
  /** The daemon stands still for a while; supervisors and processes do not. */
  readonly daemonStallMs: number;
  /** A supervisor is killed, and its process with it. */
  readonly supervisorKillMs: number;
  /** A machine loses power and boots again. */
  readonly machineCrashMs: number;
  /** A machine sleeps. */
  readonly machineSleepMs: number;
  /** A link breaks: what is under way is lost, and each end notices in its own time. */
  readonly linkCutMs: number;
  /** Nothing gets through to or from a node, in one direction or both; it comes late. */
  readonly partitionMs: number;
  /** Messages of a node take up to half a minute for a while, in one direction or both. */
  readonly slownessMs: number;
  readonly controllerCrashMs: number;
  readonly controllerStallMs: number;
  /** The controller's disk is full for a while: every commit fails. */
  readonly diskFullMs: number;
  /** A wall clock jumps by up to two hours. */
  readonly wallJumpMs: number;
  readonly drainMs: number;
  readonly removeMs: number;
  readonly joinMs: number;
  /** Gossip changes its mind about a node, rightly or wrongly. */
  readonly gossipMs: number;
  /** Probability that one commit fails although the disk is not full. */
  readonly commitFails: number;
  /** Longest commit. */
  readonly commitMs: number;
  /** Longest one-way delay of the slowest node. */
  readonly delayMs: number;
  /** Probability that a cut link is noticed late by an end. */
  readonly halfOpen: number;
  /** Probability that a message of an old session comes again. */
  readonly replay: number;
  /** Probability that inputs cannot be brought. */
  readonly unprepared: number;
  /** Longest time for which a node brings inputs or stores outputs. */
  readonly filesMs: number;
  /** Probability that a machine never comes back. */
  readonly goneForever: number;
  /** Clocks run wrong by up to this share. */
  readonly clockError: number;
}

/** Half of the faults, each as often as chance will have it: together they hide one another. */
export function randomFaults(random: Random): Faults {
  const meanMs = (min: number, max: number) =>
    random.chance(0.5) ? Math.round(random.logarithmic(min, max)) : Number.POSITIVE_INFINITY;
  const sometimes = (value: number, otherwise: number) => (random.chance(0.5) ? value : otherwise);
  const minute = 60_000;
  return {
    daemonCrashMs: meanMs(10_000, 10 * minute),
    daemonStopMs: meanMs(20_000, 20 * minute),
    daemonStallMs: meanMs(20_000, 20 * minute),
    supervisorKillMs: meanMs(10_000, 10 * minute),
    machineCrashMs: meanMs(30_000, 20 * minute),
    machineSleepMs: meanMs(30_000, 20 * minute),
    linkCutMs: meanMs(5000, 10 * minute),
    partitionMs: meanMs(10_000, 10 * minute),
    slownessMs: meanMs(10_000, 10 * minute),
    controllerCrashMs: meanMs(20_000, 20 * minute),
    controllerStallMs: meanMs(30_000, 20 * minute),
    diskFullMs: meanMs(30_000, 20 * minute),
    wallJumpMs: meanMs(20_000, 20 * minute),
    drainMs: meanMs(30_000, 20 * minute),
    removeMs: meanMs(60_000, 20 * minute),
    joinMs: meanMs(60_000, 20 * minute),
    gossipMs: meanMs(5000, 10 * minute),
    commitFails: sometimes(random.float() * 0.2, 0),
    commitMs: sometimes(random.logarithmic(5, 60_000), 5),
    delayMs: sometimes(random.logarithmic(1, 20_000), 1),
    halfOpen: sometimes(random.float(), 0.05),
    replay: sometimes(random.float() * 0.5, 0),
    unprepared: sometimes(random.float() * 0.3, 0),
    filesMs: sometimes(60_000, 50),
    goneForever: sometimes(0.5, 0),
    clockError: sometimes(0.01, 0.0002),
  };
}

/** Nothing goes wrong: what the end of every simulation is. */
export const noFaults: Faults = {
  daemonCrashMs: Number.POSITIVE_INFINITY,
  daemonStopMs: Number.POSITIVE_INFINITY,
  daemonStallMs: Number.POSITIVE_INFINITY,
  supervisorKillMs: Number.POSITIVE_INFINITY,
  machineCrashMs: Number.POSITIVE_INFINITY,
  machineSleepMs: Number.POSITIVE_INFINITY,
  linkCutMs: Number.POSITIVE_INFINITY,
  partitionMs: Number.POSITIVE_INFINITY,
  slownessMs: Number.POSITIVE_INFINITY,
  controllerCrashMs: Number.POSITIVE_INFINITY,
  controllerStallMs: Number.POSITIVE_INFINITY,
  diskFullMs: Number.POSITIVE_INFINITY,
  wallJumpMs: Number.POSITIVE_INFINITY,
  drainMs: Number.POSITIVE_INFINITY,
  removeMs: Number.POSITIVE_INFINITY,
  joinMs: Number.POSITIVE_INFINITY,
  gossipMs: Number.POSITIVE_INFINITY,
  commitFails: 0,
  commitMs: 5,
  delayMs: 1,
  halfOpen: 0,
  replay: 0,
  unprepared: 0,
  filesMs: 50,
  goneForever: 0,
  clockError: 0.0001,
};
