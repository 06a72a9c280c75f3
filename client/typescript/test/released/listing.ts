/** Lists what programs can rely on in a module, as the compiler sees it. */
import assert from "node:assert/strict";

import ts from "typescript";

/**
 * Facts by subject. A later version may add facts, but it may only drop some from a subject that ends with `requires`
 * (what a program has to pass) or `is only` (what it has to handle).
 */
export type Listing = Map<string, Set<string>>;

/** Whether the program passes a value, gets it, or only names its type. */
type Use = "passed" | "returned" | "named";

/** The use of a function's parameters, by the use of the function. */
const OF_PARAMETERS = { passed: "returned", returned: "passed", named: "named" } as const;

/** What a program for `released` would miss. */
export function breaks(released: Listing, today: Listing): string[] {
  const without = (all: Set<string>, some: Set<string>): string[] => [...all].filter((fact) => !some.has(fact));
  return [...released].flatMap(([subject, facts]) => {
    const now = today.get(subject) ?? new Set();
    const changed = / (requires|is only)$/.test(subject) ? without(now, facts) : without(facts, now);
    return changed.map((fact) => `${subject}: ${fact}`);
  });
}

export function toText(listing: Listing): string {
  const lines = [...listing].map(([subject, facts]) => `${[subject, ...[...facts].sort()].join("; ")}\n`);
  return lines.sort().join("");
}

export function fromText(text: string): Listing {
  const lines = text.trimEnd().split("\n").map((line) => line.split("; "));
  return new Map(lines.map(([subject = "", ...facts]) => [subject, new Set(facts)]));
}

/** Lists the exports of one file of a program, and all types that can be reached from them. */
export function list(program: ts.Program, file: string): Listing {
  const checker = program.getTypeChecker();
  const source = program.getSourceFile(file);
  const module = source && checker.getSymbolAtLocation(source);
  assert(module, `${file} is no module`);
  const lister = new Lister(program);
  lister.addExports(checker.getExportsOfModule(module));
  return lister.listing;
}

function hasModifier(member: ts.Symbol, modifiers: ts.ModifierFlags): boolean {
  return (member.declarations ?? []).some((declared) => ts.getCombinedModifierFlags(declared) & modifiers);
}

function isInternal(member: ts.Symbol | ts.Signature): boolean {
  return member.getJsDocTags().some(({ name }) => name === "internal");
}

function isRequired(member: ts.Symbol): boolean {
  return !(member.flags & ts.SymbolFlags.Optional);
}

class Lister {
  readonly listing: Listing = new Map();
  readonly #program: ts.Program;
  readonly #checker: ts.TypeChecker;
  /** Exported types are listed under their names, and all others wherever they are used. */
  readonly #names = new Map<ts.Type, string>();
  readonly #listed = new Set<string>();

  constructor(program: ts.Program) {
    this.#program = program;
    this.#checker = program.getTypeChecker();
  }

  addExports(exports: ts.Symbol[]): void {
    const types = new Map<string, ts.Type>();
    const values = new Map<string, ts.Type>();
    for (const exported of exports) {
      const symbol = exported.flags & ts.SymbolFlags.Alias ? this.#checker.getAliasedSymbol(exported) : exported;
      if (symbol.flags & ts.SymbolFlags.Type) {
        const type = this.#checker.getDeclaredTypeOfSymbol(symbol);
        types.set(exported.name, type);
        this.#names.set(type, exported.name);
      }
      if (symbol.flags & ts.SymbolFlags.Value && !exported.declarations?.some(ts.isTypeOnlyExportDeclaration)) {
        values.set(exported.name, this.#checker.getTypeOfSymbol(symbol));
      }
    }
    types.forEach((type, name) => { this.#addType(name, type, "named"); });
    values.forEach((type, name) => { this.#addType(`value ${name}`, type, "returned"); });
  }

  #add(subject: string, ...facts: string[]): void {
    this.listing.set(subject, new Set([...(this.listing.get(subject) ?? []), ...facts]));
  }

  #isBuiltIn(symbol: ts.Symbol): boolean {
    return (symbol.declarations ?? []).some((one) => this.#program.isSourceFileDefaultLibrary(one.getSourceFile()));
  }

  /** The name of a class or interface of the language, such as `Promise`. */
  #builtInName(type: ts.Type): string | undefined {
    if (this.#checker.isTupleType(type)) {
      return `tuple of ${this.#checker.getTypeArguments(type as ts.TypeReference).length}`;
    }
    const symbol = type.getSymbol();
    return symbol && symbol.flags & ts.SymbolFlags.Interface && this.#isBuiltIn(symbol) ? symbol.name : undefined;
  }

  #addType(path: string, type: ts.Type, use: Use): void {
    const alternatives = type.isUnion() ? type.types : [type];
    const objects = alternatives.filter((one) => one.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection));
    const anonymous = objects.filter((one) => !this.#names.has(one) && this.#builtInName(one) === undefined);
    const labels = alternatives.map((one) => {
      if (!objects.includes(one)) {
        return this.#checker.typeToString(one);
      }
      const builtIn = this.#builtInName(one);
      if (builtIn !== undefined) {
        this.#addTypeArguments(`${path} ${builtIn}`, one as ts.TypeReference, use);
        return builtIn;
      }
      const name = this.#names.get(one);
      const variant = anonymous.length > 1 ? this.#variant(one) : "";
      this.#addMembers(name ?? path + variant, one, use);
      return name ?? `{}${variant}`;
    });
    this.#add(path, ...labels);
    if (use === "returned") {
      this.#add(`${path} is only`, ...labels);
    }
  }

  #addTypeArguments(path: string, type: ts.TypeReference, use: Use): void {
    if (type.objectFlags & ts.ObjectFlags.Reference) {
      // The compiler may append the type of `this`.
      const declared = this.#checker.getTypeArguments(type).slice(0, type.target.typeParameters?.length ?? 0);
      declared.forEach((argument, index) => { this.#addType(`${path}<${index}>`, argument, use); });
    }
  }

  /** Distinguishes the objects of a union by their tags, or else by their required properties. */
  #variant(type: ts.Type): string {
    const required = type.getProperties().filter(isRequired);
    const tags = required.map((member) => this.#checker.getTypeOfSymbol(member)).filter((tag) => tag.isStringLiteral());
    const words = tags.length > 0 ? tags.map(({ value }) => value) : required.map(({ name }) => name);
    return `[${words.sort().join(",")}]`;
  }

  #addMembers(path: string, type: ts.Type, use: Use): void {
    if (this.#listed.has(`${path} ${use}`)) {
      return;
    }
    this.#listed.add(`${path} ${use}`);
    const required = [];
    for (const member of type.getProperties()) {
      const name = this.#checker.symbolToString(member);
      const isPrivate = name.startsWith("#") || hasModifier(member, ts.ModifierFlags.Private);
      if (isPrivate || isInternal(member) || this.#isBuiltIn(member)) {
        continue;
      }
      this.#addType(`${path}.${name}`, this.#checker.getTypeOfSymbol(member), use);
      if (member.flags & ts.SymbolFlags.Property && !hasModifier(member, ts.ModifierFlags.Readonly)) {
        this.#add(`${path}.${name}`, "writable");
      }
      if (isRequired(member)) {
        required.push(name);
      }
    }
    if (use === "passed") {
      this.#add(`${path} requires`, ...required);
    }
    for (const base of type.isClass() ? this.#checker.getBaseTypes(type) : []) {
      this.#add(path, `extends ${this.#checker.typeToString(base)}`);
    }
    for (const index of this.#checker.getIndexInfosOfType(type)) {
      this.#addType(`${path}[${this.#checker.typeToString(index.keyType)}]`, index.type, use);
    }
    this.#addSignatures(path, type.getCallSignatures(), use);
    this.#addSignatures(`${path} new`, type.getConstructSignatures(), use);
  }

  #addSignatures(owner: string, signatures: readonly ts.Signature[], use: Use): void {
    for (const [overload, signature] of signatures.filter((one) => !isInternal(one)).entries()) {
      const path = overload === 0 ? owner : `${owner} overload ${overload}`;
      const required = [];
      for (const [index, parameter] of signature.parameters.entries()) {
        const declared = parameter.valueDeclaration;
        assert(declared && ts.isParameter(declared), `${path} declares its parameters`);
        const position = declared.dotDotDotToken ? `...${index}` : `${index}`;
        this.#addType(`${path}(${position})`, this.#checker.getTypeOfSymbol(parameter), OF_PARAMETERS[use]);
        if (this.#checker.isOptionalParameter(declared)) {
          this.#add(`${path}(${position})`, "undefined");
        } else if (!declared.dotDotDotToken) {
          required.push(`argument ${index}`);
        }
      }
      if (use === "returned") {
        this.#add(`${path}() requires`, ...required);
      }
      this.#addType(`${path}()`, signature.getReturnType(), use);
    }
  }
}
