import { route, type Route } from '../route.ts'
import { combineTopics, topicPage, topicQuery, type TopicTree } from '../topic-tree.ts'

export function topicRoute(tree: TopicTree): Route {
  return route({
    method: 'GET',
    path: '/v1/topics',
    summary: 'One level of the topic tree. Messages are counted from the first request until 60 s after the last one',
    scope: 'read',
    payloadScope: 'operate',
    nodes: 'all',
    query: topicQuery,
    answer: topicPage,
    handle: ({ query }) => tree.list(query),
    combine: (pages, { query }) => combineTopics(pages, query.limit),
  })
}
