// Each broker reads the limit of open files from the diagnostic report, which would take a third of the time of short tests.
const report = process.report.getReport()
process.report.getReport = () => report
