import type * as Protobuf from 'protobufjs'
import { loadPackage } from '../../../base/platform/load-package.ts'
import { type Decoded, quoted } from '../decoded.ts'
import type { MessageType, ProtobufField } from './fields.ts'
import { literalValue } from './literals.ts'
import { adaptedSource, defaultTokens } from './source.ts'
import { scalarTypes } from './wire.ts'

const maxFiles = 1000
const library = (): typeof Protobuf => loadPackage('protobufjs') as typeof Protobuf

/** A `.proto` file with its imports. */
export class ProtobufSchema {
  readonly path: string
  /** The texts that were read, by path. */
  readonly files = new Map<string, string>()
  readonly #root = new (library().Root)()
  readonly #read: (path: string) => string
  /** Texts, because several paths can lead to one file. */
  readonly #loaded = new Set<string>()
  readonly #types = new Map<Protobuf.Type, MessageType>()

  /** @throws Error that names the file, also those of `read` */
  constructor(path: string, read: (path: string) => string) {
    this.path = path
    this.#read = (name) => this.files.getOrInsertComputed(name, read)
    this.#add(path, this.#read(path))
    qualifyTypes(this.#root)
    this.#root.resolveAll()
  }

  /** Without comments and file names, for a comparison between nodes. */
  get definitions(): object {
    return this.#root.toJSON()
  }

  /** @param name with its package @throws Error that lists the messages */
  type(name: string): MessageType {
    const all = [...messagesIn(this.#root)]
    const found = all.find(({ fullName }) => fullName === `.${name}` || fullName === name)
    if (found !== undefined) return this.#message(found)
    const names = all.map(({ fullName }) => fullName.slice(1)).filter((one) => !one.startsWith('google.'))
    throw new Error(`the schema has no message ${name}; it has ${names.slice(0, 20).join(', ') || 'none'}`)
  }

  #add(path: string, text: string): void {
    if (this.#loaded.has(text)) return
    if (this.#loaded.add(text).size > maxFiles) throw new Error(`${path}: more than ${maxFiles} files are imported`)
    let parsed: Protobuf.IParserResult
    try {
      parsed = library().parse(adaptedSource(text), this.#root, { keepCase: true })
    } catch (error) {
      throw new Error(`${path}: ${(error as Error).message}`, { cause: error })
    }
    for (const name of [...(parsed.imports ?? []), ...(parsed.weakImports ?? [])]) this.#import(name, path)
  }

  /** An import is relative to the root of a project, which is the folder of the file or one above it. */
  #import(name: string, from: string): void {
    const bundled = bundledFile(name)
    if (bundled) {
      // The library's copy of api.proto lacks a part of its import.
      if (name === 'google/protobuf/api.proto') this.#import('google/protobuf/type.proto', name)
      return this.#addBundled(bundled)
    }
    const folder = from.slice(0, from.lastIndexOf('/') + 1)
    let firstError: unknown
    for (let up = 0; up <= 8; up++) {
      const path = folder + '../'.repeat(up) + name
      let text: string
      try {
        text = this.#read(path)
      } catch (error) {
        firstError ??= error
        continue
      }
      return this.#add(path, text)
    }
    throw new Error(`${from} imports ${name}: ${(firstError as Error).message}`)
  }

  /** These files repeat types of their imports. */
  #addBundled(file: Protobuf.INamespace): void {
    const google = file.nested!['google'] as Protobuf.INamespace
    const types = (google.nested!['protobuf'] as Protobuf.INamespace).nested!
    const namespace = this.#root.define('google.protobuf')
    for (const [name, type] of Object.entries(types)) if (!namespace.get(name)) namespace.addJSON({ [name]: type })
  }

  #message(type: Protobuf.Type): MessageType {
    const known = this.#types.get(type)
    if (known) return known
    const message: MessageType = { name: type.fullName.slice(1), fields: new Map() }
    this.#types.set(type, message)
    for (const field of type.fieldsArray) {
      if (field.name === '__proto__') throw new Error(`${message.name}: a field cannot be named __proto__`)
      message.fields.set(field.id, field.map ? this.#mapField(field) : this.#field(field))
    }
    return message
  }

  #field(field: Protobuf.Field): ProtobufField {
    // In the bundled files, `name` is in camel case.
    const { protoName: name, resolvedType, repeated: isRepeated, required: isRequired } = field
    const excludes = field.partOf?.fieldsArray.filter((other) => other !== field).map((other) => other.protoName)
    const common = { name, isRepeated, isRequired, excludes }
    const declared = declaredDefault(field)
    if (resolvedType instanceof library().Type) return { ...common, type: this.#message(resolvedType) }
    const type = scalarTypes[resolvedType ? 'int32' : (field.type as keyof typeof scalarTypes)]
    const enumNames = resolvedType?.fullName === '.google.protobuf.NullValue' ? { 0: null } : resolvedType?.valuesById
    if (isRepeated || isRequired || field.partOf) return { ...common, type, enumNames }
    return { ...common, type, enumNames, fallback: field.hasPresence ? declared : type.zero }
  }

  #mapField(field: Protobuf.Field): ProtobufField {
    const { name } = field
    const keyType = scalarTypes[(field as unknown as Protobuf.MapField).keyType as keyof typeof scalarTypes]
    const { type, enumNames } = this.#field(field)
    const fields = new Map<number, ProtobufField>([
      [1, { name: 'key', type: keyType, isRepeated: false, fallback: keyType.zero }],
      [2, { name: 'value', type, enumNames, isRepeated: false, fallback: 'zero' in type ? type.zero : {} }],
    ])
    return { name, type: { name, fields }, isRepeated: true, isMap: true }
  }
}

/** As protoc, from the innermost scope outwards. The library tries the root first, and also searches inside other messages. */
function qualifyTypes(root: Protobuf.Root): void {
  for (const message of messagesIn(root))
    for (const field of message.fieldsArray) {
      if (field.type.startsWith('.') || Object.hasOwn(scalarTypes, field.type)) continue
      let found: Protobuf.ReflectionObject | undefined
      for (let scope = (field.declaringField ?? field).parent; scope && !found; scope = scope.parent)
        found = typeIn(scope, field.type)
      if (!found) throw new Error(`${field.fullName.slice(1)}: there is no type ${field.type} in its scope`)
      field.type = found.fullName
    }
}

function typeIn(scope: Protobuf.Namespace, path: string): Protobuf.ReflectionObject | undefined {
  const { Enum, Namespace, Type } = library()
  let found: Protobuf.ReflectionObject | undefined = scope
  for (const name of path.split('.')) found = found instanceof Namespace ? found.nested?.[name] : undefined
  return found instanceof Type || found instanceof Enum ? found : undefined
}

/** `[default = …]` of proto2. */
function declaredDefault(field: Protobuf.Field): Decoded | undefined {
  const { options, resolvedType, type } = field
  const tokens = defaultTokens(options)
  // Only the bundled descriptor.proto has defaults that the library has read.
  if (tokens === undefined) return options?.['default'] === undefined ? undefined : (field.typeDefault as Decoded)
  const text = tokens.join(' ')
  let value: Decoded | undefined
  if (!resolvedType) value = literalValue(type, tokens)
  else if (resolvedType instanceof library().Enum && Object.hasOwn(resolvedType.values, text))
    value = resolvedType.values[text]
  if (value === undefined)
    throw new Error(`${field.fullName.slice(1)}: its default ${quoted(text)} is not a valid ${type}`)
  return value
}

function bundledFile(name: string): Protobuf.INamespace | null {
  const extra = /^(google\/protobuf\/(?:descriptor|api|type|source_context))\.proto$/.exec(name)?.[1]
  return extra ? (loadPackage(`protobufjs/${extra}.json`) as Protobuf.INamespace) : library().common.get(name)
}

function* messagesIn(namespace: Protobuf.NamespaceBase): Generator<Protobuf.Type> {
  const { Namespace, Type } = library()
  for (const nested of namespace.nestedArray) {
    if (nested instanceof Type) yield nested
    if (nested instanceof Namespace) yield* messagesIn(nested)
  }
}
