/** Fault configuration for one simulation run. */
import type { Random } from '../../src/lib/testing/random.ts';

/**
 * The faults of one run and their rates. The fields up to `gossipMs` are mean times between faults
 * in ms, where Infinity disables the fault.
 */
export interface Faults {
  /** The daemon is killed and restarts. */
  readonly daemonCrashMs: number;
  /** The daemon shuts down gracefully, notifies the controller and restarts. */
  readonly daemonStopMs: number;
  /** The daemon stalls while its runners and processes keep running. */
  readonly daemonStallMs: number;
  /** A runner is killed together with its process. */
  readonly runnerKillMs: number;
  /** A machine loses power and reboots. */
  readonly machineCrashMs: number;
  /** A machine is suspended. */
  readonly machineSleepMs: number;
  /** A link breaks. Messages in flight are lost, and each side detects it after its own delay. */
  readonly linkCutMs: number;
  /**
   * A node is partitioned in one or both directions. Messages are delayed until the partition ends.
   */
  readonly partitionMs: number;
  /** A node's messages are temporarily delayed by up to 30 s, in one or both directions. */
  readonly slownessMs: number;
  readonly controllerCrashMs: number;
  readonly controllerStallMs: number;
  /** The controller's disk is temporarily full, so every commit fails. */
  readonly diskFullMs: number;
  /** A wall clock jumps by up to two hours. */
  readonly wallJumpMs: number;
  readonly drainMs: number;
  readonly removeMs: number;
  readonly joinMs: number;
  /** An admin replaces or removes the placement policy. */
  readonly policyMs: number;
  /** A node is marked as untrusted, and later as trusted again. */
  readonly distrustMs: number;
  /** The gossip verdict for a node changes at random. It may be wrong. */
  readonly gossipMs: number;
  /** Probability that a commit fails although the disk is not full. */
  readonly commitFails: number;
  /** Maximum duration of a commit. */
  readonly commitMs: number;
  /** Upper bound of a node's mean one-way network delay. */
  readonly delayMs: number;
  /** Probability that one side is slow to detect a broken link. */
  readonly halfOpen: number;
  /** Probability that a message from an old session is delivered again. */
  readonly replay: number;
  /** Probability that fetching an attempt's inputs fails. */
  readonly unprepared: number;
  /** Maximum time to fetch inputs or store outputs. */
  readonly filesMs: number;
  /** Probability that one machine is lost permanently. */
  readonly permanentLoss: number;
  /** Probability that a node other than the first is untrusted when it is admitted. */
  readonly untrusted: number;
  /** Maximum clock drift, as a fraction. */
  readonly clockError: number;
}

/**
 * Enables about half of the faults, at random rates. If all were enabled, they would mask each
 * other.
 */
export function randomFaults(random: Random): Faults {
  const meanMs = (min: number, max: number) =>
    random.chance(0.5) ? Math.round(random.logarithmic(min, max)) : Number.POSITIVE_INFINITY;
  const sometimes = (value: number, otherwise: number) => (random.chance(0.5) ? value : otherwise);
  const minute = 60_000;
  return {
    daemonCrashMs: meanMs(10_000, 10 * minute),
    daemonStopMs: meanMs(20_000, 20 * minute),
    daemonStallMs: meanMs(20_000, 20 * minute),
    runnerKillMs: meanMs(10_000, 10 * minute),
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
    policyMs: meanMs(10_000, 10 * minute),
    distrustMs: meanMs(30_000, 20 * minute),
    gossipMs: meanMs(5000, 10 * minute),
    commitFails: sometimes(random.float() * 0.2, 0),
    commitMs: sometimes(random.logarithmic(5, 60_000), 5),
    delayMs: sometimes(random.logarithmic(1, 20_000), 1),
    halfOpen: sometimes(random.float(), 0.05),
    replay: sometimes(random.float() * 0.5, 0),
    unprepared: sometimes(random.float() * 0.3, 0),
    filesMs: sometimes(60_000, 50),
    permanentLoss: sometimes(0.5, 0),
    untrusted: sometimes(0.4, 0),
    clockError: sometimes(0.01, 0.0002),
  };
}

/** The fault-free configuration with which every run ends. */
export const noFaults: Faults = {
  daemonCrashMs: Number.POSITIVE_INFINITY,
  daemonStopMs: Number.POSITIVE_INFINITY,
  daemonStallMs: Number.POSITIVE_INFINITY,
  runnerKillMs: Number.POSITIVE_INFINITY,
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
  policyMs: Number.POSITIVE_INFINITY,
  distrustMs: Number.POSITIVE_INFINITY,
  gossipMs: Number.POSITIVE_INFINITY,
  commitFails: 0,
  commitMs: 5,
  delayMs: 1,
  halfOpen: 0,
  replay: 0,
  unprepared: 0,
  filesMs: 50,
  permanentLoss: 0,
  untrusted: 0,
  clockError: 0.0001,
};
