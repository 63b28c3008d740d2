FROM base
COPY version .
RUN for mode in 0 2755 4755; do cp version $mode && chown app:staff $mode && chmod $mode $mode; done
RUN mkdir shared && chgrp staff shared && chmod 3775 shared
RUN touch shared/file && chmod 600 version && cat 0 >read-by-root
