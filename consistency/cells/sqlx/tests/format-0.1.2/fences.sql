CREATE TABLE quorate_fence (
    resource text NOT NULL,
    newest bigint NOT NULL,
    grant_id uuid,
    grant_token bigint,
    CONSTRAINT quorate_fence_newest_check CHECK ((newest > 0))
);
INSERT INTO quorate_fence VALUES ('job', 3, '00000000-0000-0000-0000-000000000102', 3);
INSERT INTO quorate_fence VALUES ('floor order/', 9, NULL, NULL);
ALTER TABLE ONLY quorate_fence
    ADD CONSTRAINT quorate_fence_pkey PRIMARY KEY (resource);
