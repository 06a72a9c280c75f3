/**
 * Programs written for a released version keep compiling: all that the lists in `released/` state still holds.
 * With RELEASE=VERSION, the test writes the list of a new release.
 */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { it } from "node:test";
import { fileURLToPath } from "node:url";

import ts from "typescript";

import { breaks, fromText, list, toText } from "./released/listing.js";

/** This file runs in `build/test`. */
const ROOT = fileURLToPath(new URL("../..", import.meta.url));
const LISTS = join(ROOT, "test/released");

it("keeps everything that was released", () => {
  const settings = ts.readJsonConfigFile(join(ROOT, "tsconfig.build.json"), (file) => readFileSync(file, "utf8"));
  const { options } = ts.parseJsonSourceFileConfigFileContent(settings, ts.sys, ROOT);
  const index = join(ROOT, "src/index.ts");
  const today = list(ts.createProgram([index], options), index);
  if (process.env.RELEASE) {
    writeFileSync(join(LISTS, `${process.env.RELEASE}.txt`), toText(today));
  }
  const files = readdirSync(LISTS).filter((file) => file.endsWith(".txt"));
  assert(files.length > 0, "there is no release to compare with");
  for (const file of files) {
    const broken = breaks(fromText(readFileSync(join(LISTS, file), "utf8")), today);
    assert(broken.length === 0, [`changed since ${file}:`, ...broken].join("\n"));
  }
});

const SHAPES = `
  export interface Options { kind: "round" | "square"; size?: number; onDraw?: (step: number) => void }
  interface Drawn { area: number }
  export declare class Shape {
    constructor(options: Options);
    draw(): Promise<Drawn>;
    /** @internal */
    reset(): void;
  }`;

const CHANGES: [from: string, to: string, broken: string[]][] = [
  [' | "square"', "", ['Options.kind: "square"']],
  ["size?: number", "size?: number; colour: string", ["Options requires: colour"]],
  ["step: number", "step: number | string", ["Options.onDraw(0) is only: string"]],
  ["area: number", "", ["Shape.draw() Promise<0>.area: number", "Shape.draw() Promise<0>.area: writable"]],
  ["area:", "area?:", ["Shape.draw() Promise<0>.area is only: undefined"]],
  ["draw()", "draw(pen: string)", ["Shape.draw() requires: argument 0"]],
  // Additions, and changes that a program can't see.
  ['"square"', '"square" | "oval"', []],
  ["kind:", "colour?: string; kind?:", []],
  ["step: number", "step: number, total: number", []],
  ["area: number", "area: number; edges: number", []],
  ["draw()", "draw(pen?: string)", []],
  ["reset()", "clear()", []],
];

it("knows what breaks a program", (test) => {
  const folder = mkdtempSync(join(tmpdir(), "shapes-"));
  test.after(() => { rmSync(folder, { recursive: true }); });
  const save = (name: string, source: string): string => {
    const file = join(folder, `${name}.ts`);
    writeFileSync(file, source);
    return file;
  };
  const original = save("released", SHAPES);
  const changed = CHANGES.map(([from, to, broken], index) => {
    assert.equal(SHAPES.split(from).length, 2, from);
    return { file: save(String(index), SHAPES.replace(from, to)), broken };
  });
  const files = [original, ...changed.map(({ file }) => file)];
  const program = ts.createProgram(files, { strict: true, lib: ["lib.es5.d.ts"], types: [] });
  const released = fromText(toText(list(program, original)));
  for (const { file, broken } of changed) {
    assert.deepEqual(breaks(released, list(program, file)), broken);
  }
});
