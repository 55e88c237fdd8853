import { Document, isCollection, isMap, isScalar, isSeq, type Node, parseDocument, visit, type YAMLSeq } from 'yaml'
import { yamlText } from '../../../base/platform/text/typed-yaml.ts'

const style = { lineWidth: 0, singleQuote: true, flowCollectionPadding: false }

/**
 * Replaces the rule at an index of `permissions` in a valid configuration. Other lines stay as they are, unless the list
 * is in brackets: then the file is formatted again, with its comments.
 * @param at the number of rules, to add one
 * @param rule undefined, to remove it
 */
export function withRule(text: string, at: number, rule: object | undefined): string {
  const terminated = text === '' || text.endsWith('\n') ? text : `${text}\n`
  const document = parseDocument(terminated, { keepSourceTokens: true, uniqueKeys: false })
  const list = document.get('permissions')
  const root = document.contents
  if (isSeq(list) && !list.flow && isMap(root)) {
    const changed = spliced(terminated, list, at, rule)
    if (rule || list.items.length > 1) return changed
    const [start] = root.items.find(({ value }) => value === list)!.key.range
    return changed.slice(0, lineStart(changed, start)) + changed.slice(lineEnd(changed, start))
  }
  // `allow-all` or `stored`, which the first rule replaces.
  if (typeof list === 'string') document.set('permissions', document.createNode([]))
  const canAppend =
    !document.directives.docEnd &&
    (root === null || (root.srcToken?.type === 'block-map' && root.srcToken.indent === 0))
  if (rule && !list && canAppend) return `${terminated}permissions:\n${ruleLines(rule, 2)}`
  return formatted(document, at, rule)
}

function spliced(text: string, { srcToken, items }: YAMLSeq, at: number, rule: object | undefined): string {
  const entries = srcToken?.type === 'block-seq' ? srcToken.items : []
  const dashes = entries.flatMap(({ start }) => start.filter(({ type }) => type === 'seq-item-ind'))
  const end = lineEnd(text, endOf((items[at] ?? items.at(-1)) as Node) - 1)
  const start = at < items.length ? lineStart(text, dashes[at]!.offset) : end
  const indent = dashes[0]!.offset - lineStart(text, dashes[0]!.offset)
  return text.slice(0, start) + (rule ? ruleLines(rule, indent) : '') + text.slice(end)
}

function formatted(document: Document, at: number, rule: object | undefined): string {
  const { contents } = document
  // A document without settings is an empty scalar, which has the comments.
  if (isScalar(contents))
    document.contents = Object.assign(document.createNode({}), {
      commentBefore: contents.commentBefore ?? null,
      comment: contents.comment ?? null,
    })
  if (rule) document.setIn(['permissions', at], document.createNode(rule))
  else if (document.hasIn(['permissions', 1])) document.deleteIn(['permissions', at])
  else document.delete('permissions')
  return yamlText(document, { ...style, verifyAliasOrder: false })
}

function ruleLines(rule: object, indent: number): string {
  const document = new Document([rule])
  for (const key of Object.keys(rule)) {
    const value = document.getIn([0, key])
    if (isCollection(value)) value.flow = true
  }
  return yamlText(document, style).replace(/[^\n]+/g, (line) => ' '.repeat(indent) + line)
}

/** The end of the last value. The range of a block can include comments that follow it. */
function endOf(rule: Node): number {
  let end = 0
  visit(rule, {
    Node(_, node) {
      if (!isCollection(node) || node.flow) end = Math.max(end, node.range![1])
    },
  })
  return end
}

function lineStart(text: string, offset: number): number {
  return text.lastIndexOf('\n', offset) + 1
}

function lineEnd(text: string, offset: number): number {
  return text.indexOf('\n', offset) + 1
}
