// The script of the thread that decodes and converts large payloads. These modules register the functions that its jobs name.

import '../admin/topics/decoded.ts'
import '../outputs/http/lines.ts'
import '../outputs/http/points.ts'
import '../outputs/http/webhook-content.ts'
import '../outputs/kafka/records.ts'
import '../outputs/postgres/row-content.ts'
import '../outputs/proposal/output.ts'
import '../outputs/reader/draft.ts'
import '../outputs/topic-content.ts'
import '../payloads/formats/formats.ts'
import { serveJobs } from '../base/platform/process/job-thread.ts'
import { jobEvents } from '../payloads/expressions/jobs.ts'

serveJobs(jobEvents)
