@rem npm start uses exec, so that signals reach the broker. cmd.exe has no such command, and finds this file.
@%*
