/**
 * Runs jobs on simulated GPUs, with the real dispatcher and the real guard of each node. Time passes in
 * seconds. As with CUDA, the allocation that exceeds a GPU fails, and processes take turns on it.
 */
import assert from 'node:assert/strict';
import { TestCluster, testGpu } from '../../src/core/scheduler/testing/cluster.ts';
import { gpuFailureOf } from '../../src/core/worker/model/gpu-failure.ts';
import { GpuGuard, type GpuTenant } from '../../src/core/worker/model/gpu-guard.ts';
import type { Gpu } from '../../src/domain/nodes/inventory.ts';
import type { TaskSpec } from '../../src/domain/tasks/spec.ts';
import { isTerminal } from '../../src/domain/tasks/states.ts';

export const gib = 2 ** 30;
const driverBytes = gib / 8;
const heartbeatSeconds = 5;

export interface Program {
  /** The time before its first use of the GPU, in seconds. */
  readonly startup: number;
  /** The time of its work, if it has the GPU to itself. */
  readonly seconds: number;
  /** The utilisation that it causes alone, in percent. */
  readonly load: number;
  /** Its memory grows steadily from `firstGib` to `gib`. */
  readonly gib: number;
  readonly firstGib?: number;
}

interface Process {
  readonly tenant: GpuTenant;
  readonly program: Program;
  readonly nodeId: string;
  age: number;
  done: number;
  bytes: number;
  /** The node reports a failed allocation two samples later. */
  exit?: { readonly output: string; samplesLeft: number };
}

export class GpuRig extends TestCluster {
  /** The tasks that a guard has stopped, with the memory that each had. */
  readonly stops: { readonly taskId: string; readonly bytes: number }[] = [];
  /** The most jobs that one GPU has had. */
  mostTogether = 0;
  readonly #nodes = new Map<string, { readonly sizes: readonly number[]; guard: GpuGuard }>();
  readonly #programs = new Map<string, Program>();
  readonly #processes = new Map<string, Process>();
  #seconds = 0;

  /** @param nodes The size of each GPU of each node, in GiB. */
  constructor(nodes: readonly (readonly number[])[], cpus = 16) {
    super();
    for (const [index, sizes] of nodes.entries()) {
      this.#nodes.set(`n${index}`, { sizes, guard: new GpuGuard() });
      this.join(`n${index}`, {
        cpus,
        gpus: sizes.length,
        memoryBytes: 128 * gib,
        features: ['restart'],
      });
    }
    this.#measure();
  }

  submitAll(programs: readonly Program[], spec: Partial<TaskSpec>): readonly string[] {
    const ids = this.addArray(programs.length, spec);
    for (const [index, program] of programs.entries())
      this.#programs.set(ids[index] ?? '', program);
    return ids;
  }

  /** Returns the seconds until all tasks have ended. */
  runAll(): number {
    const start = this.#seconds;
    while (!this.#programs.keys().every((id) => isTerminal(this.state(id)))) {
      assert.ok(this.#seconds - start < 100_000, 'the tasks never end');
      this.run(1);
    }
    return this.#seconds - start;
  }

  run(seconds: number): void {
    for (let left = seconds; left > 0; left--) {
      this.#launchAssigned();
      this.#compute();
      this.advance(1000);
      this.#seconds += 1;
      this.#measure();
      for (const process of [...this.#processes.values()]) this.#reportIfEnded(process);
    }
  }

  #launchAssigned(): void {
    for (const node of this.dispatcher.view.nodes()) {
      for (const taskId of node.allocation.tasks.keys()) {
        const program = this.#programs.get(taskId);
        if (program === undefined || this.#processes.has(taskId)) continue;
        const tenant = {
          taskId,
          spec: this.task(taskId).spec,
          gpus: node.gpus.reservations.of(taskId),
        };
        this.#processes.set(taskId, {
          tenant,
          program,
          nodeId: node.id,
          age: 0,
          done: 0,
          bytes: 0,
        });
        this.#nodes.get(node.id)?.guard.add(tenant);
        this.start(taskId);
      }
    }
  }

  #on(nodeId: string, index: number): readonly Process[] {
    return [...this.#processes.values()].filter(
      (it) => it.nodeId === nodeId && it.tenant.gpus?.includes(`GPU-${index}`) && !it.exit,
    );
  }

  #compute(): void {
    for (const [nodeId, { sizes }] of this.#nodes) {
      for (const [index, size] of sizes.entries()) {
        const processes = this.#on(nodeId, index);
        this.mostTogether = Math.max(this.mostTogether, processes.length);
        const working = processes.filter((it) => it.age++ >= it.program.startup);
        const rate = Math.min(1, 100 / sumOf(working, ({ program }) => program.load));
        for (const process of working) {
          const { seconds, gib: last, firstGib: first = last } = process.program;
          process.done = Math.min(seconds, process.done + rate);
          process.bytes = Math.round(gib * (first + ((last - first) * process.done) / seconds));
          if (sumOf(processes, ({ bytes }) => bytes) <= size * gib - driverBytes) continue;
          process.bytes = 0;
          process.exit = { output: 'torch.OutOfMemoryError: CUDA out of memory.', samplesLeft: 2 };
        }
      }
    }
  }

  #measure(): void {
    for (const [nodeId, { sizes, guard }] of this.#nodes) {
      const gpus = sizes.map((size, index) => sampleOf(index, size, this.#on(nodeId, index)));
      for (const taskId of guard.record(gpus)) {
        const process = this.#processes.get(taskId);
        assert.ok(process);
        this.stops.push({ taskId, bytes: process.bytes });
        Object.assign(process, { bytes: 0, exit: { output: '', samplesLeft: 0 } });
      }
      const data = { system_metrics: {}, gpus };
      const heartbeat = {
        ...data,
        status: 'online',
        active_tasks: 0,
        last_activity: null,
      } as const;
      this.receiveFrom(
        nodeId,
        this.#seconds % heartbeatSeconds === 0
          ? { message_type: 'heartbeat', data: heartbeat }
          : { message_type: 'metrics', data },
      );
    }
  }

  #reportIfEnded({ tenant, nodeId, program, age, done, exit }: Process): void {
    if (exit ? exit.samplesLeft-- > 0 : done < program.seconds) return;
    const verdict = this.#nodes.get(nodeId)?.guard.remove(tenant.taskId);
    assert.ok(verdict);
    this.#processes.delete(tenant.taskId);
    const failure = exit && gpuFailureOf(tenant, verdict, exit.output);
    this.end(tenant.taskId, exit ? 'failed' : 'completed', {
      exit_code: exit ? 1 : 0,
      execution_ms: 1000 * age,
      usage: verdict.usage,
      ...(failure && { reason: failure.reason }),
      ...(failure?.code && { reason_code: failure.code }),
    });
  }
}

function sumOf(processes: readonly Process[], valueOf: (process: Process) => number): number {
  return processes.reduce((sum, process) => sum + valueOf(process), 0);
}

function sampleOf(index: number, size: number, processes: readonly Process[]): Gpu {
  const working = processes.filter(({ bytes }) => bytes > 0);
  const usedBytes = sumOf(working, ({ bytes }) => bytes);
  return testGpu(index, {
    memory_total_bytes: size * gib,
    memory_used_bytes: usedBytes,
    memory_free_bytes: size * gib - driverBytes - usedBytes,
    utilization: Math.min(
      100,
      sumOf(working, ({ program }) => program.load),
    ),
    processes: working.map(({ tenant, bytes }, pid) => ({
      pid,
      name: 'python3',
      task_id: tenant.taskId,
      memory_bytes: bytes,
    })),
  });
}
