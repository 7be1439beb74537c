/** The environments in which a node tests its GPUs. Each reaches the vendor's driver in another way. */
import { Type, type Wire } from '../../lib/schema.ts';
import { type IsolationLevel, isSandboxed } from './isolation.ts';

export const gpuRuntimes = ['host', 'sandbox', 'image', 'engine'] as const;
export type GpuRuntime = (typeof gpuRuntimes)[number];

export const gpuRuntimeText: Readonly<Record<GpuRuntime, string>> = {
  host: 'without a sandbox',
  sandbox: 'in the sandbox',
  image: 'in images',
  engine: 'in the container engine',
};

export const GpuTest = Type.Object({
  runtime: Type.Enum([...gpuRuntimes]),
  state: Type.Enum(['pending', 'passed', 'failed']),
  problem: Type.Optional(Type.String({ maxLength: 256 })),
});
export type GpuTest = Wire<typeof GpuTest>;

export function gpuRuntimeOf(level: IsolationLevel, hasImage: boolean): GpuRuntime {
  if (!isSandboxed(level)) return 'host';
  if (level === 'container') return 'engine';
  return hasImage ? 'image' : 'sandbox';
}

/** Describes each failed test, as the predicate of a sentence about the GPU. */
export function gpuFailures(tests: readonly GpuTest[] = []): string[] {
  return tests
    .filter(({ state }) => state === 'failed')
    .map(({ runtime, problem }) => `fails its self-test ${gpuRuntimeText[runtime]}: ${problem}`);
}
