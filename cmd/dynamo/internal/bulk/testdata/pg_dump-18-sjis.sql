--
-- PostgreSQL database dump
--

\restrict example

-- Dumped from database version 18.6
-- Dumped by pg_dump version 18.6

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'SJIS';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Data for Name: japanese; Type: TABLE DATA; Schema: public; Owner: postgres
--

COPY public.japanese (id, name) FROM stdin;
1	•\Ž¦
2	ƒ\\n
\.


--
-- PostgreSQL database dump complete
--

\unrestrict example

