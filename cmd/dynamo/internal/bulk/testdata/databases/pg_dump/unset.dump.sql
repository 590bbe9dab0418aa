--
-- PostgreSQL database dump
--

\restrict GUImaxchZDcTAFs3zymkoIkunJYgEU7qXcV4obEKAZhUev6EJGR2Qxk8smFyz0z

-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Data for Name: unset; Type: TABLE DATA; Schema: public; Owner: test
--

COPY public.unset (id, name, price, day, note) FROM stdin;
1	Ann	9.50	2024-01-02	\N
\.


--
-- PostgreSQL database dump complete
--

\unrestrict GUImaxchZDcTAFs3zymkoIkunJYgEU7qXcV4obEKAZhUev6EJGR2Qxk8smFyz0z

