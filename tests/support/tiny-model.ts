/**
 * Builds a Llama model of about 1 MB with pseudo-random weights, in the GGUF format (version 3). Its output
 * is a meaningless but deterministic sequence of letters.
 */
const valueType = { u32: 4, i32: 5, f32: 6, string: 8, array: 9 } as const;
const tokenType = { normal: 1, unknown: 2, control: 3, byte: 6 } as const;
const alignmentBytes = 32;
const width = 64;
const feedForwardWidth = 128;
const layerCount = 4;

const u32 = (value: number) => Buffer.from(Uint32Array.of(value).buffer);
const u64 = (value: number) => Buffer.from(BigUint64Array.of(BigInt(value)).buffer);
const f32 = (value: number) => Buffer.from(Float32Array.of(value).buffer);
const text = (value: string) => Buffer.concat([u64(Buffer.byteLength(value)), Buffer.from(value)]);
const typed = (type: number, ...parts: Buffer[]) => Buffer.concat([u32(type), ...parts]);
const integer = (value: number) => typed(valueType.u32, u32(value));
const array = (type: number, items: Buffer[]) =>
  typed(valueType.array, u32(type), u64(items.length), ...items);

const tokens = [
  { name: '<unk>', type: tokenType.unknown },
  ...['<s>', '</s>'].map((name) => ({ name, type: tokenType.control })),
  ...Array.from({ length: 256 }, (_, byte) => ({
    name: `<0x${byte.toString(16).toUpperCase().padStart(2, '0')}>`,
    type: tokenType.byte,
  })),
  ...Array.from('abcdefghijklmnopqrstuvwxyz▁', (name) => ({ name, type: tokenType.normal })),
];

const metadata = Object.entries({
  'general.architecture': typed(valueType.string, text('llama')),
  'llama.context_length': integer(2048),
  'llama.embedding_length': integer(width),
  'llama.block_count': integer(layerCount),
  'llama.feed_forward_length': integer(feedForwardWidth),
  'llama.attention.head_count': integer(2),
  'llama.attention.head_count_kv': integer(2),
  'llama.attention.layer_norm_rms_epsilon': typed(valueType.f32, f32(1e-5)),
  'tokenizer.ggml.model': typed(valueType.string, text('llama')),
  'tokenizer.ggml.tokens': array(
    valueType.string,
    tokens.map(({ name }) => text(name)),
  ),
  'tokenizer.ggml.scores': array(
    valueType.f32,
    tokens.map(() => f32(0)),
  ),
  'tokenizer.ggml.token_type': array(
    valueType.i32,
    tokens.map(({ type }) => u32(type)),
  ),
});

const layerShapes = Object.entries({
  attn_norm: [width],
  attn_q: [width, width],
  attn_k: [width, width],
  attn_v: [width, width],
  attn_output: [width, width],
  ffn_norm: [width],
  ffn_gate: [width, feedForwardWidth],
  ffn_up: [width, feedForwardWidth],
  ffn_down: [feedForwardWidth, width],
});

const tensors = [
  { name: 'token_embd', shape: [width, tokens.length] },
  { name: 'output_norm', shape: [width] },
  { name: 'output', shape: [width, tokens.length] },
  ...Array.from({ length: layerCount }, (_, layer) =>
    layerShapes.map(([name, shape]) => ({ name: `blk.${layer}.${name}`, shape })),
  ).flat(),
];

/** Returns the content of the model file. */
export function tinyModel(): Buffer {
  // The Park-Miller generator, scaled to the range from -0.2 to 0.2.
  let seed = 1;
  const nextWeight = () => {
    seed = (seed * 48_271) % 2_147_483_647;
    return (seed / 2_147_483_647 - 0.5) * 0.4;
  };
  const descriptions: Buffer[] = [];
  const data: Buffer[] = [];
  let offset = 0;
  for (const { name, shape } of tensors) {
    const weights = Float32Array.from({ length: shape.reduce((a, b) => a * b) }, (_, index) => {
      if (shape.length === 1) return 1;
      // Only letters are ever the most likely token, so that the output is valid UTF-8.
      const isLetter = tokens[Math.floor(index / width)]?.type === tokenType.normal;
      return name === 'output' && !isLetter ? 0 : nextWeight();
    });
    const float32Tensor = u32(0);
    descriptions.push(
      text(`${name}.weight`),
      u32(shape.length),
      ...shape.map((size) => u64(size)),
      float32Tensor,
      u64(offset),
    );
    data.push(Buffer.from(weights.buffer));
    offset += weights.byteLength;
  }
  const head = Buffer.concat([
    ...[Buffer.from('GGUF'), u32(3), u64(tensors.length), u64(metadata.length)],
    ...metadata.flatMap(([key, value]) => [text(key), value]),
    ...descriptions,
  ]);
  const padding = Buffer.alloc((alignmentBytes - (head.length % alignmentBytes)) % alignmentBytes);
  return Buffer.concat([head, padding, ...data]);
}
